//! The system packages that `milena-kerberos` needs, as its build script detects them.

#[path = "../../kerberos/build/prerequisites.rs"]
mod prerequisites;

pub(crate) use prerequisites::*;
