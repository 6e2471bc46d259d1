//! `milena dev` in the container image.
//!
//! A container without a command gets the image's defaults: it listens on all addresses, and keeps its data in the
//! image's volume. Variables apply on top of those, and options on top of variables. An explicit `dev` keeps the usual
//! loopback address, so that upgrading the image opens no port.

use std::{env, net::IpAddr, path::Path};

use anyhow::{Error, Result, bail};

use super::{DATA_DIR, Dev, overrides};
use crate::{
    commands::{config::Assignment, server},
    image::{self, DATA},
    terminal::note,
};

/// Completes the options. Outside the image, this does nothing.
pub(super) fn apply_defaults(command: &mut Dev) -> Result<()> {
    if !image::is_this() {
        return Ok(());
    }
    command.overrides = [overrides_from_variables(command)?, command.overrides.clone()].concat();
    let lacks_dir = command.data_dir.is_none() && !command.ephemeral;
    if command.image_defaults {
        if command.nodes == 1 && command.port != 0 {
            command.advertised.get_or_insert(format!("localhost:{}", command.port));
        }
        if lacks_dir {
            check_volume()?;
            command.data_dir = Some(DATA.into());
        }
    } else if image::is_container_command() {
        if command.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()) {
            note!(
                "warning: only this container can reach a node on {}; to use published ports, remove `dev` from the \
                 container's command and keep its options",
                command.host
            );
        }
        // Earlier images created a second cluster below the volume's. One that exists stays in use.
        let is_in_volume = env::current_dir().is_ok_and(|dir| dir == Path::new(DATA)) && !Path::new(DATA_DIR).exists();
        if lacks_dir && is_in_volume && command.nodes == 1 && !command.restore {
            command.data_dir = Some(DATA.into());
        }
    }
    Ok(())
}

/// Fails if the container has configuration that only `milena server` can follow.
fn overrides_from_variables(command: &Dev) -> Result<Vec<Assignment>> {
    let mut overrides = Vec::new();
    let mut ignored = if command.image_defaults { server::config_files() } else { Vec::new() };
    for (variable, config) in server::plain_configs() {
        match config.filter(|(name, _)| overrides::is_allowed(name)) {
            Some((name, value)) => overrides.push(Assignment { name, value }),
            None => ignored.push(variable),
        }
    }
    if !ignored.is_empty() {
        bail!(
            "a development node would ignore {}\n  \
             Remove the container's command and options, so that the image runs `milena server --from-env`. \
             KAFKA_MILENA_WEB_LISTENER=:8081 then enables the console.",
            ignored.join(", ")
        );
    }
    Ok(overrides)
}

fn check_volume() -> Result<()> {
    if let Some(reason) = server::why_not_writable(Path::new(DATA), true) {
        return Err(server::Needs::of_dirs([DATA]).explain(Error::msg(reason)));
    }
    server::name_unused_volumes(DATA);
    Ok(())
}
