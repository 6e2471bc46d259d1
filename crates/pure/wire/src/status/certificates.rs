//! When a node's certificates expire, and whether it could restart with the key stores that are now on its disk.

/// A day in milliseconds.
pub const DAY_MS: i64 = 86_400_000;

/// A certificate on which the handshakes of a node depend: its own, or that of a CA above it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateStatus {
    /// As Java formats it.
    pub subject: String,
    /// The end of its last valid second, in milliseconds since 1970.
    pub expires_ms: i64,
    /// Whether it belongs to a CA.
    pub is_authority: bool,
    /// Whether only the trust store has it.
    pub is_in_trust_store: bool,
    /// Whether nodes and Java clients reject it once it has expired. OpenSSL also checks those in its trust store.
    pub is_checked: bool,
    /// Whether connections between nodes depend on it.
    pub is_for_nodes: bool,
    /// The listeners that use it.
    pub listeners: Vec<String>,
    /// What to replace: the path of a file, or a phrase that names a config. For display only.
    pub location: String,
}

impl CertificateStatus {
    /// For how long before it expires a certificate is a problem.
    pub const NOTICE_MS: i64 = 30 * DAY_MS;

    #[must_use]
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expires_ms <= now_ms
    }

    /// Whether it has expired, or soon will.
    #[must_use]
    pub fn is_due(&self, now_ms: i64) -> bool {
        self.is_expired(now_ms.saturating_add(Self::NOTICE_MS))
    }

    /// Whether it prevents new connections between its node and the others.
    #[must_use]
    pub fn cuts_off(&self, now_ms: i64) -> bool {
        self.is_for_nodes && self.is_checked && self.is_expired(now_ms)
    }

    /// A new key store does not change the CAs in the trust store, and nodes ignore their dates.
    fn is_renewable(&self) -> bool {
        self.is_checked || !self.is_authority
    }
}

/// Phrases that a node's log and health endpoint share with the admin tools.
impl CertificateStatus {
    /// Its last valid second: `2027-01-31 23:59:59 UTC`.
    #[must_use]
    pub fn date(&self) -> String {
        format!("{} UTC", crate::calendar::format(self.expires_ms.div_euclid(1000) - 1, ' '))
    }

    /// `expires on …` or `expired on …`.
    #[must_use]
    pub fn expiry_phrase(&self, now_ms: i64) -> String {
        format!("{} on {}", if self.is_expired(now_ms) { "expired" } else { "expires" }, self.date())
    }

    /// `listener A` or `listeners A, B`.
    #[must_use]
    pub fn listeners_phrase(&self) -> String {
        format!("listener{} {}", if self.listeners.len() == 1 { "" } else { "s" }, self.listeners.join(", "))
    }

    /// `the certificate of CN=one` or `the certificate of the CA CN=root`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("the certificate of {}{}", if self.is_authority { "the CA " } else { "" }, self.subject)
    }

    /// All of the above in one sentence, with the remedy.
    #[must_use]
    pub fn sentence(&self, now_ms: i64) -> String {
        let (name, listeners) = (self.name(), self.listeners_phrase());
        format!("{name} for {listeners} {}: replace {}", self.expiry_phrase(now_ms), self.location)
    }
}

/// When the first of the certificates expires that a new key store would replace.
#[must_use]
pub fn first_expiry(certificates: &[CertificateStatus]) -> Option<i64> {
    certificates.iter().filter(|one| one.is_renewable()).map(|one| one.expires_ms).min()
}

/// The result of a node's last check of its key stores and trust stores.
///
/// A node keeps its old certificates while the files are unusable, so nothing else shows a fault before the restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyStoreCheck {
    /// How long ago the check began, at most. It has not seen later changes.
    pub age_ms: u64,
    pub fault: Option<KeyStoreFault>,
    pub pending: Vec<PendingCertificate>,
}

impl KeyStoreCheck {
    /// Whether a restart would replace `certificate` with one that is valid for longer, and beyond `until_ms`.
    #[must_use]
    pub fn renews(&self, certificate: &CertificateStatus, until_ms: i64) -> bool {
        let until_ms = until_ms.max(certificate.expires_ms);
        let is_renewed =
            |listener: &String| self.pending.iter().any(|new| new.listener == *listener && new.expires_ms > until_ms);
        self.fault.is_none() && certificate.is_renewable() && certificate.listeners.iter().all(is_renewed)
    }
}

/// Why a node would not start with its stores, or would be unusable afterwards.
///
/// Both texts are for display only. The node words them, like a startup error, because only it knows which paths come
/// from a config provider and must stay secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyStoreFault {
    pub reason: String,
    /// What to do on that node.
    pub remedy: String,
}

/// A new certificate that only a restart will load, because its names differ from those of the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingCertificate {
    pub listener: String,
    /// The [`first_expiry`] of its chain.
    pub expires_ms: i64,
}
