//! One list of revoked certificates, as a CA has signed it.
//!
//! Source: RFC 5280, sections 5 and 6.3.3.

use std::{
    ops::Range,
    sync::{Mutex, PoisonError},
};

use super::ListProblem;
use crate::{
    certificate::{self, Certificate},
    der::{self, Reader, tag},
    extension::{self as id, Extensions, kind},
    name::{self, Canonical},
    signature::{Algorithms, Signed},
};

/// For how many keys a list remembers whether they have signed it.
const KEYS_MAX: usize = 16;

/// The reason of an entry in a delta list that ends a hold.
const REMOVE_FROM_LIST: &[u8] = &[8];

/// Which certificates of its CA a list is about.
#[derive(Debug, Default)]
struct Scope {
    /// Those that name one of these distribution points; all, if there are none.
    points: Vec<Vec<u8>>,
    is_for_users: bool,
    is_for_authorities: bool,
}

/// A list.
pub(super) struct List {
    /// It stays whole: the key of an intermediate CA is only known when a client sends it.
    der: Vec<u8>,
    pub(super) issuer: Canonical,
    /// The issuer, for messages.
    pub(super) title: String,
    key_id: Option<Vec<u8>>,
    /// In seconds since 1970.
    pub(super) next_update: Option<i64>,
    number: Option<Vec<u8>>,
    /// For a delta list, the number of the complete list that it adds to.
    pub(super) base: Option<Vec<u8>>,
    scope: Scope,
    /// Where the serial numbers are in `der`, sorted by their bytes.
    serials: Vec<Range<u32>>,
    /// The keys that were tried. The hash of a large list takes too long for each handshake.
    signers: Mutex<Vec<(Vec<u8>, bool)>>,
}

impl List {
    pub(super) fn read(der: Vec<u8>, algorithms: Algorithms) -> Result<Self, ListProblem> {
        let signed = Signed::read(&der).ok_or(ListProblem::Damaged)?;
        let Fields { issuer, next_update, entries, extensions } = Fields::read(&signed).ok_or(ListProblem::Damaged)?;
        let title = name::title(issuer);
        let unusable = |why: &str| ListProblem::Unusable(format!("the CRL from {title} {why}"));
        let unknown = |id: &[u8]| {
            let id = name::numbers(id).unwrap_or_default();
            unusable(&format!("has the critical extension {id:.60}, which is not supported"))
        };
        if let Some(fault) = signed.fault(algorithms) {
            return Err(unusable(&fault));
        }
        let scope = extensions.find(id::ISSUING_POINT, Scope::read).ok_or_else(|| {
            unusable(
                "is indirect, covers only some revocation reasons, or uses a relative name; use the CA's complete CRL",
            )
        })?;
        if let Some(id) = extensions.unknown(&[id::ISSUING_POINT, id::DELTA, id::LIST_NUMBER, id::AUTHORITY_KEY_ID]) {
            return Err(unknown(id));
        }
        let number = |id| {
            let read = |content: &mut Reader<'_>| Some(der::magnitude(content.take(tag::INTEGER)?).to_vec());
            extensions.find(id, read).ok_or(ListProblem::Damaged)
        };
        let (number, base) = (number(id::LIST_NUMBER)?, number(id::DELTA)?);

        let (mut serials, mut entries) = (Vec::new(), entries);
        while !entries.is_empty() {
            let (serial, extensions) = entry(&mut entries).ok_or(ListProblem::Damaged)?;
            if let Some(id) = extensions.unknown(&[id::REASON]) {
                return Err(unknown(id));
            }
            let reason = extensions.get(id::REASON).and_then(|mut reason| reason.content.take(tag::ENUMERATED));
            if base.is_none() || reason != Some(REMOVE_FROM_LIST) {
                let start = serial.as_ptr().addr() - der.as_ptr().addr();
                let place = |at| u32::try_from(at).map_err(|_| ListProblem::TooLarge);
                serials.push(place(start)?..place(start + serial.len())?);
            }
        }
        serials.sort_unstable_by(|one, other| at(&der, one).cmp(at(&der, other)));
        serials.shrink_to_fit();
        Ok(Self {
            issuer: Canonical::of(issuer).ok_or(ListProblem::Damaged)?,
            title,
            key_id: extensions.signer().0.map(<[u8]>::to_vec),
            next_update,
            number,
            base,
            scope: scope.unwrap_or_default(),
            serials,
            signers: Mutex::default(),
            der,
        })
    }

    /// Whether it has the serial number of a certificate.
    pub(super) fn has(&self, certificate: &Certificate<'_>) -> bool {
        self.serials.binary_search_by(|serial| at(&self.der, serial).cmp(certificate.serial)).is_ok()
    }

    /// Whether it says that it is from this CA. A CA that gets a new key keeps its name, and has a list for each key.
    pub(super) fn claims(&self, name: &Canonical, key_id: Option<&[u8]>) -> bool {
        self.issuer == *name && self.key_id.as_deref().zip(key_id).is_none_or(|(named, own)| named == own)
    }

    pub(super) fn is_signed_by(&self, key: &[u8], algorithms: Algorithms) -> bool {
        let mut signers = self.signers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, has_signed)) = signers.iter().find(|(tried, _)| tried == key) {
            return *has_signed;
        }
        let has_signed = Signed::read(&self.der).is_some_and(|signed| signed.is_by(key, algorithms));
        if has_signed || signers.len() < KEYS_MAX {
            signers.push((key.to_vec(), has_signed));
        }
        has_signed
    }

    /// Whether it is a complete list that `delta` may add to.
    pub(super) fn is_base_of(&self, delta: &Self) -> bool {
        let (Some(own), Some(least)) = (&self.number, &delta.base) else { return false };
        self.base.is_none()
            && self.claims(&delta.issuer, delta.key_id.as_deref())
            && (own.len(), own) >= (least.len(), least)
    }

    /// Whether a certificate of its CA would be in it, if it were revoked.
    pub(super) fn covers(&self, certificate: &Certificate<'_>, is_authority: bool) -> bool {
        let Scope { points, is_for_users, is_for_authorities } = &self.scope;
        let is_for_others = if is_authority { *is_for_users } else { *is_for_authorities };
        let is_named = || {
            let issuer = der::write(kind::DIRECTORY, &[certificate.issuer]);
            points.contains(&issuer) || points_of(certificate).iter().any(|own| points.iter().any(|point| point == own))
        };
        self.base.is_none() && !is_for_others && (points.is_empty() || is_named())
    }
}

fn at<'a>(der: &'a [u8], place: &Range<u32>) -> &'a [u8] {
    &der[place.start as usize..place.end as usize]
}

/// What is signed in a list.
struct Fields<'a> {
    issuer: &'a [u8],
    next_update: Option<i64>,
    entries: Reader<'a>,
    extensions: Extensions<'a>,
}

impl<'a> Fields<'a> {
    fn read(signed: &Signed<'a>) -> Option<Self> {
        let mut fields = Reader::new(signed.message).enter(tag::SEQUENCE)?;
        // Version 1 has no number.
        if fields.take(tag::INTEGER).is_some_and(|version| !matches!(version, [0 | 1])) {
            return None;
        }
        fields.take(tag::SEQUENCE).filter(|algorithm| signed.has_algorithm(algorithm))?;
        let issuer = fields.value(tag::SEQUENCE)?.whole;
        certificate::time(fields.next()?)?;
        let next_update = match fields.value(tag::UTC_TIME).or_else(|| fields.value(tag::GENERALIZED_TIME)) {
            Some(time) => Some(certificate::time(time)?),
            None => None,
        };
        let entries = fields.enter(tag::SEQUENCE).unwrap_or(Reader::new(&[]));
        let extensions = match fields.enter(tag::explicit(0)) {
            Some(mut extensions) => Extensions::read(extensions.enter(tag::SEQUENCE)?)?,
            None => Extensions::default(),
        };
        fields.is_empty().then_some(Self { issuer, next_update, entries, extensions })
    }
}

/// The serial number and the extensions of the next entry. Its date does not matter: it is revoked now.
fn entry<'a>(entries: &mut Reader<'a>) -> Option<(&'a [u8], Extensions<'a>)> {
    let mut entry = entries.enter(tag::SEQUENCE)?;
    let serial = der::magnitude(entry.take(tag::INTEGER)?);
    entry.next()?;
    let extensions = entry.enter(tag::SEQUENCE).map_or(Some(Extensions::default()), Extensions::read)?;
    entry.is_empty().then_some((serial, extensions))
}

impl Scope {
    /// `None` also for the scopes that are not supported.
    fn read(content: &mut Reader<'_>) -> Option<Self> {
        let mut fields = content.enter(tag::SEQUENCE)?;
        let points = match fields.enter(tag::explicit(0)) {
            Some(point) => full_names(point)?.into_iter().map(<[u8]>::to_vec).collect(),
            None => Vec::new(),
        };
        let [is_for_users, is_for_authorities, is_indirect, is_for_attributes] =
            [1, 2, 4, 5].map(|number| fields.take(tag::implicit(number)).is_some_and(|value| value != [0]));
        let is_supported = fields.is_empty() && !is_indirect && !is_for_attributes;
        is_supported.then_some(Self { points, is_for_users, is_for_authorities })
    }
}

fn full_names(mut point: Reader<'_>) -> Option<Vec<&[u8]>> {
    point.enter(tag::explicit(0))?.each(|names| Some(names.next()?.whole))
}

/// The names of the distribution points of a certificate, without those for only some reasons or of another issuer.
fn points_of<'a>(certificate: &Certificate<'a>) -> Vec<&'a [u8]> {
    let points = certificate.extensions.find(id::DISTRIBUTION_POINTS, |content| {
        content.enter(tag::SEQUENCE)?.each(|points| points.enter(tag::SEQUENCE))
    });
    let names = |mut fields: Reader<'a>| full_names(fields.enter(tag::explicit(0))?).filter(|_| fields.is_empty());
    points.flatten().unwrap_or_default().into_iter().filter_map(names).flatten().collect()
}
