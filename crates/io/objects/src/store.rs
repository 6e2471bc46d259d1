//! From a URL and environment variables to a store.
//!
//! The environment variables are those that the library knows: `AWS_ACCESS_KEY_ID`, `AWS_ENDPOINT_URL`,
//! `GOOGLE_APPLICATION_CREDENTIALS`, `AZURE_STORAGE_ACCOUNT_NAME`, … Amazon's tools also read `AWS_CA_BUNDLE`, so this
//! module does.
//!
//! Without `s3:ListBucket`, uploads and reads still work if the bucket is in the node's own AWS account. `--restore`
//! and `milena storage check` always need that permission.

use std::{str::FromStr, time::Duration};

use object_store::{
    BackoffConfig, Certificate, ClientOptions, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey},
};

use crate::client::{Store, Timeouts};

/// How often the library repeats a request that the store has refused for now. Readers of other partitions may wait for
/// that time, too. The caller tries again later anyway.
const RETRIES_MAX: usize = 5;

/// It repeats a request with the same signature, which S3 accepts for 15 minutes.
const RETRIED_FOR: Duration = Duration::from_secs(180);

/// How to use a store.
#[derive(Clone, Default)]
pub struct Settings {
    /// The environment variables, with their values.
    pub variables: Vec<(String, String)>,
    /// The region of S3, unless a variable names one.
    pub region: Option<String>,
    /// The URL of S3, unless a variable names one.
    pub endpoint: Option<String>,
    /// How much memory fetched segments may take.
    pub cache_bytes: u64,
    pub timeouts: Timeouts,
}

impl Settings {
    fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(other, value)| other == name && !value.is_empty()).map(|(_, value)| &**value)
    }

    /// The variables that begin with `prefix` and that the library knows.
    fn known<K: FromStr>(&self, prefix: &str) -> impl Iterator<Item = (K, &str)> {
        let ours = self.variables.iter().filter(move |(name, _)| name.starts_with(prefix));
        ours.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, &**value)))
    }

    fn retry(&self) -> RetryConfig {
        let pause = self.timeouts.pause;
        let backoff = BackoffConfig { init_backoff: pause, max_backoff: pause * 20, ..BackoffConfig::default() };
        RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: RETRIED_FOR }
    }
}

/// Why there is no store at a URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreUrlError {
    /// It is not `s3://…`, `gs://…` or `az://…`, or it has no bucket.
    #[error("{0} is not an object store URL; use s3://bucket/prefix, gs://bucket/prefix or az://container/prefix")]
    Url(String),
    /// The environment variables do not fit together.
    #[error("cannot use {url}: {reason}; check this process's environment variables")]
    Environment { url: String, reason: String },
    /// The system refused threads.
    #[error("cannot start threads for the object store: {0}")]
    System(String),
}

/// Splits `s3://bucket/prefix` into `s3` and `bucket`.
pub(crate) fn parse(url: &str) -> Result<(&str, &str), StoreUrlError> {
    let split = url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.split('/').next()?)));
    split.filter(|(_, bucket)| !bucket.is_empty()).ok_or_else(|| StoreUrlError::Url(url.to_owned()))
}

/// `reqwest` takes its cryptography from here. Another part of the process may have set it before.
#[expect(deprecated, reason = "aws-lc-rs has post-quantum algorithms, but is a large library in C")]
pub fn set_cryptography() {
    _ = rustls::crypto::ring::default_provider().install_default();
}

/// The store with a bucket. This does not connect to it yet.
pub(crate) fn connect(url: &str, settings: &Settings) -> Result<Box<dyn Store>, StoreUrlError> {
    set_cryptography();
    // See `client` for the timeouts.
    let options = ClientOptions::new().with_timeout_disabled();
    let store = match parse(url)? {
        ("s3", bucket) => s3(bucket, options, settings).map(|store| Box::new(store) as _),
        ("gs", bucket) => google(bucket, options, settings),
        ("az", container) => azure(container, options, settings),
        _ => return Err(StoreUrlError::Url(url.to_owned())),
    };
    store.map_err(|reason| StoreUrlError::Environment { url: url.to_owned(), reason })
}

pub(crate) fn aws_credentials(settings: &Settings) -> Result<AwsCredentialProvider, String> {
    set_cryptography();
    s3("none", ClientOptions::new(), settings).map(|store| store.credentials().clone())
}

fn s3(bucket: &str, mut options: ClientOptions, settings: &Settings) -> Result<AmazonS3, String> {
    use AmazonS3ConfigKey::{Endpoint, Region, S3Endpoint};

    if let Some(file) = settings.variable("AWS_CA_BUNDLE") {
        options = authorities(file)?.into_iter().fold(options, ClientOptions::with_root_certificate);
    }
    // The answer to DeleteObjects names the keys, and the library takes one with `SlowDown` in its name for an error.
    let builder = AmazonS3Builder::new().with_client_options(options).with_disable_bulk_delete(true);
    let mut builder = settings.known("AWS_").fold(builder, |builder, (key, value)| builder.with_config(key, value));
    for (key, value) in [(Region, &settings.region), (Endpoint, &settings.endpoint)] {
        if let (None, Some(value)) = (builder.get_config_value(&key), value) {
            builder = builder.with_config(key, value);
        }
    }
    if is_plain(builder.get_config_value(&S3Endpoint).or_else(|| builder.get_config_value(&Endpoint)))? {
        builder = builder.with_allow_http(true);
    }
    builder.with_bucket_name(bucket).with_retry(settings.retry()).build().map_err(reason)
}

fn google(bucket: &str, options: ClientOptions, settings: &Settings) -> Result<Box<dyn Store>, String> {
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(options);
    if let Some(file) = settings.variable("SERVICE_ACCOUNT") {
        builder = builder.with_service_account_path(file);
    }
    builder = settings.known("GOOGLE_").fold(builder, |builder, (key, value)| builder.with_config(key, value));
    if is_plain(builder.get_config_value(&GoogleConfigKey::BaseUrl))? {
        builder = builder.with_config(GoogleConfigKey::Client(object_store::ClientConfigKey::AllowHttp), "true");
    }
    match builder.with_bucket_name(bucket).with_retry(settings.retry()).build().map_err(reason) {
        Ok(store) => Ok(Box::new(store)),
        Err(reason) if reason.contains("unknown variant `external_account`") => {
            Err("Milena does not support workload identity federation; use a service account key".to_owned())
        }
        Err(reason) => Err(reason),
    }
}

fn azure(container: &str, options: ClientOptions, settings: &Settings) -> Result<Box<dyn Store>, String> {
    let builder = MicrosoftAzureBuilder::new().with_client_options(options);
    let mut builder = settings.known("AZURE_").fold(builder, |builder, (key, value)| builder.with_config(key, value));
    if let Some(endpoint) = settings.variable("IDENTITY_ENDPOINT") {
        builder = builder.with_msi_endpoint(endpoint);
    }
    if is_plain(builder.get_config_value(&AzureConfigKey::Endpoint))? {
        builder = builder.with_allow_http(true);
    }
    Ok(Box::new(builder.with_container_name(container).with_retry(settings.retry()).build().map_err(reason)?))
}

/// Whether to do without TLS: only where somebody wrote `http://` on purpose, as for a MinIO on the same machine.
///
/// # Errors
/// The endpoint is no URL. The library would panic at the first request.
fn is_plain(endpoint: Option<String>) -> Result<bool, String> {
    let Some(endpoint) = endpoint else { return Ok(false) };
    let url = reqwest::Url::parse(&endpoint).ok().filter(|_| endpoint.bytes().all(|byte| byte.is_ascii_graphic()));
    match url.as_ref().map(reqwest::Url::scheme) {
        Some("http") => Ok(true),
        Some("https") => Ok(false),
        // It may contain a password.
        _ => Err("the endpoint must be a URL that begins with https:// or http://".to_owned()),
    }
}

/// The certificates in the file that `AWS_CA_BUNDLE` names.
fn authorities(file: &str) -> Result<Vec<Certificate>, String> {
    let pem = std::fs::read(file).map_err(|error| format!("cannot read AWS_CA_BUNDLE={file}: {error}"))?;
    let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| format!("AWS_CA_BUNDLE={file} contains no PEM certificates"))
}

/// These errors name the setting, never its value if that is a secret.
fn reason(error: object_store::Error) -> String {
    let text = error.to_string();
    text.split_once(" error: ").map_or(&*text, |(_, reason)| reason).to_owned()
}
