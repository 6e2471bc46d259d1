//! Signs requests to other services of AWS (Signature Version 4), with the credentials that S3 would get.

use std::{fmt, io, path::Path};

use object_store::{
    aws::{AwsAuthorizer, AwsCredentialProvider},
    client::HttpRequest,
};
use reqwest::{Request, header::HeaderMap};

use crate::{
    failure::Failure,
    store::{self, Settings, StoreUrlError},
};

pub struct Signer {
    credentials: AwsCredentialProvider,
    service: String,
    region: String,
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Signer {
    /// # Errors
    /// The environment variables do not fit together.
    pub fn new(service: &str, region: &str, settings: &Settings) -> Result<Self, StoreUrlError> {
        let credentials = store::aws_credentials(settings)
            .map_err(|reason| StoreUrlError::Environment { url: "the AWS credentials".to_owned(), reason })?;
        Ok(Self { credentials, service: service.to_owned(), region: region.to_owned() })
    }

    /// Adds the headers of the signature.
    ///
    /// # Errors
    /// There are no credentials.
    pub async fn sign(&self, request: &mut Request) -> io::Result<()> {
        let failed = |error| Failure::Library(error).explained("sign", Path::new(""));
        let credential = self.credentials.get_credential().await.map_err(failed)?;
        let mut copy = HttpRequest::new(request.body().and_then(|body| body.as_bytes()).unwrap_or(&[]).to_vec().into());
        *copy.method_mut() = request.method().clone();
        *copy.uri_mut() = request.url().as_str().parse().map_err(io::Error::other)?;
        *copy.headers_mut() = std::mem::replace(request.headers_mut(), HeaderMap::new());
        AwsAuthorizer::new(&credential, &self.service, &self.region).try_authorize(&mut copy, None).map_err(failed)?;
        *request.headers_mut() = std::mem::take(copy.headers_mut());
        Ok(())
    }
}
