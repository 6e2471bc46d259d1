//! The lists of revoked certificates in the file of `milena.ssl.crl.location`.
//!
//! Nobody gets in because a list is missing: each CA of a path needs a complete list that it has signed. All its lists
//! count together, so their order and age do not matter. A list past its `nextUpdate` stays in force, with a warning:
//! to refuse everybody would stop a cluster because a job has failed.
//!
//! The file is read again on its own, apart from the stores. So a key store that cannot be used holds back no list.
//!
//! Source: RFC 5280, section 6.3.

use std::{
    fmt,
    fs::File,
    io::Read,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use ring::digest::{Digest, SHA256, digest};
use security::ssl::CRL;

use crate::{
    TlsError,
    certificate::Certificate,
    der::{Reader, tag},
    explain::Refusal,
    extension::KEY_USAGE,
    path::Trusted,
    pem,
    signature::Algorithms,
    store,
};

mod list;

use list::List;

/// A million entries take about 70 MiB as PEM.
const FILE_BYTES_MAX: u64 = 256 << 20;

const LABEL: &str = "X509 CRL";

/// A bit of the key usage.
const CRL_SIGN: u8 = 6;

/// The lists in use, by the hash of their file. Both ends of all listeners usually have the same file, and it may be
/// large.
static IN_USE: Mutex<Vec<(Digest, Weak<Lists>)>> = Mutex::new(Vec::new());

/// What is wrong with a file of lists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListProblem {
    /// It cannot be read, for this reason.
    #[error("{0}")]
    Unreadable(String),
    #[error("the file is larger than 256 MiB or contains more than 1000 CRLs")]
    TooLarge,
    #[error("no CRL found; expected DER, or PEM starting with -----BEGIN X509 CRL-----")]
    NoList,
    #[error("a CRL in the file is corrupt or incomplete")]
    Damaged,
    /// One of its lists cannot be used, for this reason.
    #[error("{0}")]
    Unusable(String),
}

/// All lists of a file.
pub(crate) struct Lists(Vec<List>);

impl Lists {
    pub(crate) fn read(bytes: &[u8], algorithms: Algorithms) -> Result<Self, ListProblem> {
        let all = split(bytes)?;
        if all.is_empty() {
            return Err(ListProblem::NoList);
        }
        if all.len() > store::ENTRIES_MAX {
            return Err(ListProblem::TooLarge);
        }
        let lists = all.into_iter().map(|der| List::read(der, algorithms)).collect::<Result<Vec<_>, _>>()?;
        let lacks_base = |delta: &&List| delta.base.is_some() && !lists.iter().any(|list| list.is_base_of(delta));
        if let Some(List { title, .. }) = lists.iter().find(lacks_base) {
            let why = format!("a delta CRL from {title} refers to a missing base CRL; add the latest complete CRL");
            return Err(ListProblem::Unusable(why));
        }
        Ok(Self(lists))
    }

    /// Checks the lists of the CAs in the trust store. Those of other CAs are checked when a path has their key.
    fn check_signatures(&self, trusted: &[Trusted], algorithms: Algorithms) -> Result<(), ListProblem> {
        for list in &self.0 {
            let named = trusted.iter().filter(|trusted| trusted.subject == list.issuer);
            let named = named.filter_map(|trusted| Certificate::read(&trusted.der));
            let named: Vec<_> = named.filter(|ca| list.claims(&ca.name, ca.extensions.key_id())).collect();
            if !named.is_empty() {
                let faults = named.iter().map(|ca| fault(list, ca, algorithms)).collect::<Option<Vec<_>>>();
                if let Some(fault) = faults.and_then(|mut faults| faults.pop()) {
                    return Err(ListProblem::Unusable(format!("the CRL from {} {fault}", list.title)));
                }
            }
        }
        Ok(())
    }

    /// Whether a certificate of the trust store is revoked. It needs no list, and the key of its issuer may be unknown:
    /// anyone who can write the file can keep it out anyway.
    pub(crate) fn name_trusted(&self, trusted: &Certificate<'_>) -> bool {
        let is_of_issuer = |list: &List| list.claims(&trusted.issued_by, trusted.extensions.signer().0);
        // A root often has the same serial number as the first certificate that it signs.
        !trusted.is_self_issued() && self.0.iter().any(|list| is_of_issuer(list) && list.has(trusted))
    }

    /// Checks a path that begins in the trust store, and is good in all else.
    pub(crate) fn check(&self, path: &[&Certificate<'_>], algorithms: Algorithms) -> Result<(), Refusal> {
        if let Some(anchor) = path.first().filter(|anchor| self.name_trusted(anchor)) {
            return Err(Refusal::RevokedAuthority(anchor.title()));
        }
        let mut result = Ok(());
        for (at, pair) in path.windows(2).enumerate() {
            let (ca, certificate, is_last) = (pair[0], pair[1], at + 2 == path.len());
            let is_authority = !is_last || certificate.is_marked_as_authority();
            let (mut is_covered, mut unusable) = (false, None);
            // Each list with the name of a trusted CA has the signature of one: see `check_signatures`. If it has
            // another than this CA's, that CA has two keys.
            let is_of_key = |list: &&List| at > 0 || list.is_signed_by(ca.key, algorithms);
            for list in self.0.iter().filter(|list| list.claims(&ca.name, ca.extensions.key_id())).filter(is_of_key) {
                match fault(list, ca, algorithms) {
                    Some(fault) => unusable = Some(fault),
                    None if list.has(certificate) && is_last => return Err(Refusal::Revoked),
                    None if list.has(certificate) => return Err(Refusal::RevokedAuthority(certificate.title())),
                    None => is_covered |= list.covers(certificate, is_authority),
                }
            }
            // The list that cannot be used may be the newer one.
            let why = match unusable {
                Some(fault) => format!("the CRL from {} in {CRL} {fault}", ca.title()),
                None if is_covered => continue,
                None => {
                    format!("{CRL} has no CRL from the CA {} that covers {}; add it", ca.title(), certificate.title())
                }
            };
            result = Err(Refusal::Rule(why));
        }
        result
    }
}

/// Why a list is not that of a CA, as the end of a sentence.
fn fault(list: &List, ca: &Certificate<'_>, algorithms: Algorithms) -> Option<&'static str> {
    if !list.is_signed_by(ca.key, algorithms) {
        Some("is not signed by that CA")
    } else if ca.extensions.allows(KEY_USAGE, CRL_SIGN) != Some(true) {
        Some("cannot be used: the key usage of that CA lacks cRLSign")
    } else {
        None
    }
}

/// The lists in a file: DER, one after the other, or PEM.
fn split(bytes: &[u8]) -> Result<Vec<Vec<u8>>, ListProblem> {
    let lists = Reader::new(bytes).each(|lists| lists.value(tag::SEQUENCE));
    if let Some(lists) = lists {
        return Ok(lists.iter().take(store::ENTRIES_MAX + 1).map(|list| list.whole.to_vec()).collect());
    }
    // No text begins like this.
    if let [tag::SEQUENCE, 0x80..=0xff, ..] = bytes {
        return Err(ListProblem::Damaged);
    }
    let text = protocol::text::decode_lossy(bytes);
    let entries = pem::entries(&text, LABEL).map_err(|_| ListProblem::Damaged)?;
    // A list whose first line is damaged, or one in DER after those in PEM, would count as a comment.
    if text.matches(&format!("-END {LABEL}")).count() != entries.len() || !entries.is_empty() && text.contains('\u{6}')
    {
        return Err(ListProblem::Damaged);
    }
    Ok(entries.into_iter().map(|entry| entry.der).collect())
}

/// What changes when a file is written or replaced, also by one of the same size and age.
type Stamp = Option<(u64, u64, [i64; 4])>;

fn stamp(path: &Path) -> Stamp {
    let file = std::fs::metadata(path).ok()?;
    Some((file.ino(), file.len(), [file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()]))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The file of a listener or a client, and the last lists in it that could be used.
pub struct ListFile {
    path: PathBuf,
    trusted: Arc<[Trusted]>,
    algorithms: Algorithms,
    lists: Mutex<Arc<Lists>>,
    /// How the file was when it was last read, and what was wrong with it.
    seen: Mutex<(Stamp, Option<ListProblem>)>,
}

impl fmt::Debug for ListFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListFile").field("path", &self.path).finish_non_exhaustive()
    }
}

impl ListFile {
    pub(crate) fn open(path: &Path, trusted: Arc<[Trusted]>, algorithms: Algorithms) -> Result<Self, TlsError> {
        let (lists, seen) = (Mutex::new(Arc::new(Lists(Vec::new()))), Mutex::new((None, None)));
        let file = Self { path: path.to_owned(), trusted, algorithms, lists, seen };
        file.renew()?;
        Ok(file)
    }

    pub(crate) fn lists(&self) -> Arc<Lists> {
        Arc::clone(&lock(&self.lists))
    }

    /// Reads the file again if it has changed. Returns whether other lists count now, for all further handshakes.
    ///
    /// # Errors
    /// The file cannot be used, for as long as that is so. The lists of before stay in force.
    pub fn renew(&self) -> Result<bool, TlsError> {
        let error = |problem| TlsError::Lists { path: self.path.clone(), problem };
        // Before the content, so that a later change is noticed.
        let (mut seen, stamp) = (lock(&self.seen), stamp(&self.path));
        match &seen.1 {
            _ if stamp.is_none() || stamp != seen.0 => {}
            Some(ListProblem::Unreadable(_)) => {}
            Some(problem) => return Err(error(problem.clone())),
            None => return Ok(false),
        }
        let read = self.read();
        *seen = (stamp, read.as_ref().err().cloned());
        let new = read.map_err(error)?;
        let old = std::mem::replace(&mut *lock(&self.lists), Arc::clone(&new));
        Ok(!Arc::ptr_eq(&old, &new))
    }

    fn read(&self) -> Result<Arc<Lists>, ListProblem> {
        // To open a pipe would wait forever.
        if std::fs::metadata(&self.path).is_ok_and(|file| !file.is_file()) {
            return Err(ListProblem::Unreadable("not a regular file".to_owned()));
        }
        let mut bytes = Vec::new();
        let size = File::open(&self.path).and_then(|file| match file.metadata()?.len() {
            size if size > FILE_BYTES_MAX => Ok(size),
            _ => Ok(file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64),
        });
        let size = size.map_err(|error| {
            ListProblem::Unreadable(format!("user {} cannot read the file: {}", store::user(), error.kind()))
        })?;
        if size > FILE_BYTES_MAX {
            return Err(ListProblem::TooLarge);
        }
        let hash = digest(&SHA256, &bytes);
        let mut in_use = lock(&IN_USE);
        in_use.retain(|(_, lists)| lists.strong_count() > 0);
        let known = in_use.iter().filter(|(of, _)| of.as_ref() == hash.as_ref()).find_map(|(_, lists)| lists.upgrade());
        let lists = match known {
            Some(lists) => lists,
            None => {
                let lists = Arc::new(Lists::read(&bytes, self.algorithms)?);
                in_use.push((hash, Arc::downgrade(&lists)));
                lists
            }
        };
        drop(in_use);
        lists.check_signatures(&self.trusted, self.algorithms)?;
        Ok(lists)
    }

    /// A warning, if a list is past its `nextUpdate` at this time, in milliseconds since 1970.
    #[must_use]
    pub fn outdated(&self, now_ms: i64) -> Option<String> {
        let lists = self.lists();
        let list = lists.0.iter().find(|list| list.next_update.is_some_and(|due| due < now_ms / 1000))?;
        Some(format!(
            "{CRL}={}: the CRL from {} is past its nextUpdate; it is still enforced, but does not include later \
             revocations",
            self.path.display(),
            list.title
        ))
    }
}
