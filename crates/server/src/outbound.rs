//! The HTTP client for the services that the configuration names: receivers of alerts, and another Schema Registry.

use std::error::Error;
use std::time::Duration;

use cli::process::exit::root_cause;
use connections::{CertificateAuthorities, Proxies};
use reqwest::Client;

use crate::config::ServerConfig;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn client(config: &ServerConfig) -> Result<Client, String> {
    let failed = |error: &dyn Error| root_cause(error);
    let authorities = CertificateAuthorities::read(&config.settings.global.ca_file);
    let tls = authorities.map_err(|error| failed(&error))?.client_config(&["http/1.1"]);
    // A redirect would turn a POST into a GET, which succeeds without notifying anybody.
    let builder = Client::builder()
        .user_agent(concat!("loghold/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .timeout(REQUEST_TIMEOUT)
        .tls_backend_preconfigured(tls.map_err(|error| failed(&error))?);
    let builder = Proxies::from_environment().map_err(|error| failed(&error))?.apply(builder);
    builder.build().map_err(|error| failed(&error))
}
