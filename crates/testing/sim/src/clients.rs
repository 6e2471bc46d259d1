//! The clients that run the [workloads](crate::plan::Workload) of a plan.

pub(crate) mod admin;
pub(crate) mod auditor;
pub(crate) mod copier;
pub(crate) mod guest;
pub(crate) mod member;
mod membership;
mod operator;
pub(crate) mod producer;
pub(crate) mod reader;
pub(crate) mod share_consumer;
pub(crate) mod transactional;
pub(crate) mod transactor;
mod updater;
pub(crate) mod verifier;

pub(crate) use admin::Admin;
pub(crate) use auditor::Auditor;
pub(crate) use copier::Copier;
pub(crate) use guest::{Guard, Guest};
pub(crate) use member::Member;
pub(crate) use operator::Operator;
pub(crate) use producer::Producer;
pub(crate) use reader::Reader;
pub(crate) use share_consumer::ShareConsumer;
pub(crate) use transactor::Transactor;
pub(crate) use updater::Updater;
pub(crate) use verifier::Verifier;
