//! All combinations of options, variables, files and profiles. No connection is made.

use std::{fs, path::PathBuf};

use client::ClusterOptions;
use tools_common::{
    profile::Profiles,
    target::{Naming, Target, TargetError},
};

/// What the options or the environment say. Each host and each user has the name of the thing that names it.
#[derive(Clone, Copy, Debug)]
struct Place {
    name: &'static str,
    has_servers: bool,
    /// `login` has no servers, `full` has its own, and `same` those of the profile.
    file: Option<&'static str>,
    /// `real`, or `none`.
    profile: Option<&'static str>,
}

impl Place {
    fn all(name: &'static str) -> Vec<Self> {
        let mut all = Vec::new();
        for has_servers in [false, true] {
            for file in [None, Some("login"), Some("full"), Some("same")] {
                all.extend([None, Some("real"), Some("none")].map(|profile| Self { name, has_servers, file, profile }));
            }
        }
        all
    }

    /// The host that it names; an error if it names two.
    fn host(self) -> Result<Option<String>, ()> {
        let host = match (self.has_servers, self.file, self.profile) {
            (true, _, Some("real")) | (_, Some("full"), Some("real")) => return Err(()),
            (true, ..) => "servers",
            (_, _, Some("real")) | (_, Some("same"), _) => "real",
            (_, Some("full"), _) => "full",
            _ => return Ok(None),
        };
        Ok(Some(format!("{}-{host}", self.name)))
    }

    fn user(self) -> Option<String> {
        self.file.or(self.profile.filter(|name| *name == "real")).map(|what| format!("{}-{what}", self.name))
    }
}

/// The table in the manual: the host and the user.
fn expected(flags: Place, variables: Place, has_current: bool) -> Result<(String, Option<String>), ()> {
    let default = || "localhost".to_owned();
    if let Some(host) = flags.host()? {
        // The file of the environment serves -b only if nothing there names another cluster.
        let serves = flags.profile.is_none() && variables.host() == Ok(None);
        return Ok((host, flags.user().or(variables.user().filter(|_| serves))));
    }
    if flags.profile.is_some() {
        return Ok((default(), flags.user()));
    }
    let user = flags.user().or(variables.user());
    Ok(match variables.host()? {
        Some(host) => (host, user),
        None if has_current && variables.profile.is_none() => ("current".into(), user.or(Some("current".into()))),
        None => (default(), user),
    })
}

#[test]
fn a_login_never_changes_the_cluster_and_a_clash_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(format!("{name}.properties"));
    let write = |user: &str, host: Option<&str>| {
        let servers = host.map(|host| format!("bootstrap.servers={host}:9092\n")).unwrap_or_default();
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=x\nsasl.username";
        fs::write(path(user), format!("{servers}{login}={user}\n")).unwrap();
    };
    write("current", Some("current"));
    for place in ["flag", "variable"] {
        let [login, full, same, real] = ["login", "full", "same", "real"].map(|what| format!("{place}-{what}"));
        write(&login, None);
        write(&full, Some(&full));
        write(&same, Some(&real));
        write(&real, Some(&real));
    }
    let naming = |Place { name, has_servers, file, profile }| Naming {
        servers: has_servers.then(|| format!("{name}-servers:9092")),
        file: file.map(|file| path(&format!("{name}-{file}"))),
        profile: profile.map(|profile| if profile == "real" { format!("{name}-real") } else { profile.to_owned() }),
    };
    let profiles = Profiles::in_directory(home.path().to_owned());
    let find = |flags: &Naming, variables: &Naming| {
        Target::find(flags, variables, &profiles, ClusterOptions::bootstrap("unused").unwrap(), &mut drop)
    };
    let who = |target: &Target| {
        let user = target.options.connect.login.as_ref().map(|login| login.user.clone());
        (target.options.bootstrap.join(",").replace(":9092", ""), user)
    };
    for has_current in [false, true] {
        profiles.choose(if has_current { "current" } else { "none" }).unwrap();
        for flags in Place::all("flag") {
            for variables in Place::all("variable") {
                let case = format!("{flags:?} {variables:?} {has_current}");
                let target = find(&naming(flags), &naming(variables));
                assert!(matches!(target, Ok(_) | Err(TargetError::Usage(_))), "{case}: {target:?}");
                let found = target.as_ref().map(who).map_err(drop);
                assert_eq!(found, expected(flags, variables, has_current), "{case}");

                let bare = |place: Place| naming(Place { file: place.file.filter(|file| *file != "login"), ..place });
                let without_logins = find(&bare(flags), &bare(variables)).map(|target| who(&target).0).ok();
                assert_eq!(found.clone().ok().map(|(host, _)| host), without_logins, "{case}");

                // A suggested command leads to the same cluster as the same user.
                let Ok(program) = target.map(|target| target.program()) else { continue };
                let option = |name| program.split(' ').skip_while(|word| *word != name).nth(1).map(str::to_owned);
                let file = option("--command-config").map(PathBuf::from);
                let suggested = Naming { servers: option("-b"), file, profile: option("--profile") };
                assert_eq!(Ok(who(&find(&suggested, &naming(variables)).unwrap())), found, "{case}: {program}");
            }
        }
    }
}
