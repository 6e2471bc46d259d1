//! The addresses in `$id` and `$ref` (RFC 3986). They are only names, and a base may be relative or empty.

/// The document and the fragment.
pub(super) fn split(address: &str) -> (&str, &str) {
    address.split_once('#').unwrap_or((address, ""))
}

/// The scheme with its colon, the authority with its slashes, and the rest.
fn parts(address: &str) -> (&str, &str, &str) {
    let colon = address.find([':', '/', '?']).filter(|at| address[*at..].starts_with(':'));
    let (scheme, rest) = address.split_at(colon.map_or(0, |at| at + 1));
    let host = rest.strip_prefix("//").map(|host| host.find('/').unwrap_or(host.len()));
    let (authority, path) = rest.split_at(host.map_or(0, |length| length + 2));
    (scheme, authority, path)
}

/// What `address` means in a document at `base`. Neither has a fragment.
pub(super) fn join(base: &str, address: &str) -> String {
    let (scheme, authority, base_path) = parts(base);
    let (origin, path) = match parts(address) {
        ("", "", "") => return base.to_owned(),
        ("", "", path) if path.starts_with('/') => ([scheme, authority], path.to_owned()),
        ("", "", path) => {
            let root = if authority.is_empty() { "" } else { "/" };
            ([scheme, authority], format!("{}{path}", base_path.rfind('/').map_or(root, |at| &base_path[..=at])))
        }
        ("", authority, path) => ([scheme, authority], path.to_owned()),
        (scheme, authority, path) => ([scheme, authority], path.to_owned()),
    };
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match (segment, segments.as_slice()) {
            (".", _) | ("..", [""]) => {}
            ("..", [.., last]) if *last != ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    origin.concat() + &segments.join("/")
}

/// Undoes `%20`. A percent sign without two digits stays.
pub(super) fn decoded(fragment: &str) -> String {
    percent_encoding::percent_decode_str(fragment).decode_utf8_lossy().into_owned()
}
