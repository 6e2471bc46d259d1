//! The programs that are connected, by the names that they give. Before an upgrade, this says who still uses old ones.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::sorted::SortedMap;

/// Clients choose their names, so there must be a limit. The rest counts under [`OTHERS`].
const NAMES_MAX: usize = 100;

const OTHERS: &str = "other";

/// A name and a version.
type Program = (Arc<str>, Arc<str>);

/// Connections by program.
#[derive(Debug, Default)]
pub struct Software(Mutex<SortedMap<Program, u64>>);

impl Software {
    /// Counts a connection until the result is dropped.
    pub fn count(self: &Arc<Self>, name: &str, version: &str) -> Arc<SoftwareRegistration> {
        let said: Program = (name.into(), version.into());
        let mut program = said.clone();
        let mut programs = self.0.lock();
        if programs.len() >= NAMES_MAX && !programs.contains_key(&program) {
            program = (OTHERS.into(), OTHERS.into());
        }
        *programs.entry(program.clone()).or_default() += 1;
        Arc::new(SoftwareRegistration { said, program, among: Arc::clone(self) })
    }

    /// The name, the version and the number of connections of each program.
    #[must_use]
    pub fn all(&self) -> Vec<(Program, u64)> {
        self.0.lock().iter().map(|(program, count)| (program.clone(), *count)).collect()
    }
}

/// A connection whose program is known.
#[derive(Debug)]
pub struct SoftwareRegistration {
    said: Program,
    /// What it counts as.
    program: Program,
    among: Arc<Software>,
}

impl SoftwareRegistration {
    /// Its name and version.
    #[must_use]
    pub fn program(&self) -> (&str, &str) {
        (&self.said.0, &self.said.1)
    }
}

impl Drop for SoftwareRegistration {
    fn drop(&mut self) {
        let mut programs = self.among.0.lock();
        if let Some(count) = programs.get_mut(&self.program) {
            *count -= 1;
            if *count == 0 {
                programs.remove(&self.program);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_count_while_they_are_connected_and_are_not_too_many() {
        let software = Arc::new(Software::default());
        let first = software.count("java", "4.3.1");
        let second = software.count("java", "4.3.1");
        assert_eq!(software.all(), [(("java".into(), "4.3.1".into()), 2)]);
        drop((first, second));
        assert_eq!(software.all(), []);
        let many = (0..2 * NAMES_MAX).map(|i| software.count("x", &i.to_string())).collect::<Vec<_>>();
        assert_eq!(software.all().len(), NAMES_MAX + 1);
        drop(many);
        assert_eq!(software.all(), []);
    }
}
