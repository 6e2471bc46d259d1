//! The client addresses that an ACL applies to.

use std::{fmt, net::IpAddr, str::FromStr};

use metadata::{authorizer, network::Network};
use tools_common::Usage;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    Address(IpAddr),
    /// As it was written, because brokers compare the text when they delete an ACL.
    Range(String),
}

impl Host {
    /// The host as brokers store it.
    pub(super) fn stored(&self) -> String {
        match self {
            Self::Address(address) => authorizer::host(*address),
            Self::Range(range) => range.clone(),
        }
    }

    pub(super) fn address(&self) -> Result<IpAddr, Usage> {
        match self {
            Self::Address(address) => Ok(*address),
            Self::Range(range) => Err(Usage(format!("a check requires one client's address, not the range {range}"))),
        }
    }
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if Network::of_acl_host(text).is_some() {
            return Ok(Self::Range(text.to_owned()));
        }
        text.parse().map(Self::Address).map_err(|_| "expected an IP address, or a range such as 10.0.0.0/8")
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Range(range) => range.fmt(f),
        }
    }
}
