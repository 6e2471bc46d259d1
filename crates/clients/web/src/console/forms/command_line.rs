//! The `milena` command that is equivalent to a form. The console only displays it.

use client::escape::for_shell;

/// People paste it into a shell, so user input can only become an operand or the value of an option.
#[derive(Clone, Debug)]
pub(super) struct CommandLine {
    name: &'static str,
    options: Vec<(&'static str, Option<String>)>,
    operands: Vec<String>,
}

impl CommandLine {
    pub(super) fn new(name: &'static str, operands: &[&str]) -> Self {
        Self { name, options: Vec::new(), operands: operands.iter().map(|it| (*it).to_owned()).collect() }
    }

    pub(super) fn flag(mut self, name: &'static str, is_set: bool) -> Self {
        self.options.extend(is_set.then_some((name, None)));
        self
    }

    /// Unless the value is empty.
    pub(super) fn option(mut self, name: &'static str, value: &str) -> Self {
        self.options.extend((!value.is_empty()).then(|| (name, Some(value.to_owned()))));
        self
    }

    fn all(&self) -> Vec<String> {
        let mut words = self.name.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let is_plain = self.operands.iter().all(|operand| !operand.starts_with('-'));
        words.extend(self.operands.iter().filter(|_| is_plain).cloned());
        for (name, value) in &self.options {
            match value {
                Some(value) if value.starts_with('-') => words.push(format!("{name}={value}")),
                value => words.extend([(*name).to_owned()].into_iter().chain(value.clone())),
            }
        }
        if !is_plain {
            words.extend(["--".to_owned()].into_iter().chain(self.operands.clone()));
        }
        words
    }

    /// As one would type it.
    pub(super) fn line(&self, program: &str) -> String {
        self.all().iter().fold(program.to_owned(), |line, word| format!("{line} {}", for_shell(word)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_user_types_is_never_an_option() {
        let words =
            |name: &str, value: &str| CommandLine::new("topic alter", &[name]).option("--set", value).all().join(" ");
        assert_eq!(words("a", "b=c"), "topic alter a --set b=c");
        assert_eq!(words("--command-config=f", "--yes"), "topic alter --set=--yes -- --command-config=f");
    }
}
