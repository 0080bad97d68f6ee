//! The interface through which the server reaches the web UI and the JSON API.

use std::fmt::Debug;

use actix_web::dev::Payload;
use actix_web::{HttpRequest, HttpResponse};
use futures::future::LocalBoxFuture;
use roadstead_base::error::RegistryError;

use crate::Shared;
use crate::request::routes::Endpoint;

/// Handles the endpoints below `/ui` and `/api/v1`.
pub trait Frontend: Debug + Send + Sync {
    /// Handles a request that the guard has admitted.
    fn serve<'a>(
        &'a self,
        shared: &'a Shared,
        request: &'a HttpRequest,
        payload: &'a mut Payload,
        endpoint: &'a Endpoint,
    ) -> LocalBoxFuture<'a, Result<HttpResponse, RegistryError>>;

    /// Returns the methods of a path of the JSON API, formatted for the `Allow` header.
    fn allowed(&self, path: &str) -> &'static str;

    /// Changes the response for `/`, so that it sends a browser to the UI.
    fn refer(&self, shared: &Shared, request: &HttpRequest, root: HttpResponse) -> HttpResponse;
}
