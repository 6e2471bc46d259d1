//! How the store is found.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};

use super::{Emulator, connect, settings, write};
use crate::{ObjectDisk, Settings, StoreUrlError, store};

fn with(mut settings: Settings, name: &str, value: impl ToString) -> Settings {
    settings.variables.retain(|(other, _)| other != name);
    settings.variables.push((name.to_owned(), value.to_string()));
    settings
}

fn refusal(url: &str, settings: &Settings) -> String {
    ObjectDisk::new(url, settings).unwrap_err().to_string()
}

#[test]
fn a_url_names_a_known_store_and_a_bucket() {
    let store = Emulator::start();
    for url in ["/mnt/archive", "hdfs://host/archive", "s3://", "s3:///prefix"] {
        assert_eq!(ObjectDisk::new(url, &settings(&store)).unwrap_err(), StoreUrlError::Url(url.to_owned()));
    }
}

#[test]
fn an_endpoint_must_be_a_url() {
    let store = Emulator::start();
    for endpoint in [store.address.to_string(), format!("http://{} ", store.address)] {
        let error = refusal("s3://bucket", &with(settings(&store), "AWS_ENDPOINT_URL", endpoint));
        assert!(error.contains("the endpoint must be a URL"), "{error}");
    }
}

#[test]
fn region_and_endpoint_of_the_config_count_unless_the_environment_has_others() {
    let stores = [Emulator::start(), Emulator::start()];
    let [of_environment, of_config] = stores.each_ref().map(|store| format!("http://{}", store.address));
    let (region, endpoint) = (Some("eu-north-1".to_owned()), Some(of_config.clone()));
    let mut settings = Settings { region, endpoint, ..settings(&stores[0]) };
    let uses = |settings: &Settings, region: &str, endpoint: &str| {
        let store = format!("{:?}", store::connect("s3://bucket", settings).unwrap());
        store.contains(region) && store.contains(&format!("{endpoint}/bucket"))
    };
    assert!(uses(&with(settings.clone(), "AWS_DEFAULT_REGION", "eu-west-3"), "eu-west-3", &of_environment));
    settings.variables.retain(|(name, _)| name != "AWS_ENDPOINT_URL");
    assert!(uses(&settings, "eu-north-1", &of_config));
}

#[test]
fn a_key_file_for_workload_identity_federation_is_refused_with_advice() {
    let (store, file) = (Emulator::start(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, r#"{"type": "external_account"}"#).unwrap();
    let error =
        refusal("gs://bucket", &with(settings(&store), "GOOGLE_APPLICATION_CREDENTIALS", file.path().display()));
    assert!(error.contains("does not support workload identity federation; use a service account key"), "{error}");
}

#[test]
fn a_private_authority_is_trusted_if_aws_ca_bundle_names_it() {
    let mut authority = CertificateParams::new([]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    #[expect(deprecated, reason = "as in `store`")]
    let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()));
    let store = Emulator::with_tls(Some(Arc::new(tls.unwrap())));
    let settings = with(settings(&store), "AWS_ENDPOINT_URL", format!("https://{}", store.address));

    let error = write(&connect(&settings), "a", b"abc").unwrap_err().to_string();
    assert!(error.contains("SSL_CERT_FILE"), "{error}");

    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = with(settings, "AWS_CA_BUNDLE", file.path().display());
    assert!(refusal("s3://bucket", &settings).contains("contains no PEM certificates"));
    std::fs::write(&file, authority.pem()).unwrap();
    write(&connect(&settings), "a", b"abc").unwrap();
}
