//! The credentials of a test client.

use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// An interceptor that adds the password, if there is one, to every call.
#[derive(Clone)]
pub struct Credentials(pub Option<&'static str>);

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(password) = self.0 {
            let header = MetadataValue::try_from(format!("Bearer {password}")).unwrap();
            request.metadata_mut().insert("authorization", header);
        }
        Ok(request)
    }
}
