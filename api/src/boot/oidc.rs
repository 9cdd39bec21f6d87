//! The identity provider of the console, at the start of a node.

use std::path::PathBuf;
use std::sync::Arc;

use config::oidc::OidcSection;
use terminal::exit::Failure;
use web::api::oidc::{Oidc, OidcOptions};

/// Reads the files of the section. `None` if it names no provider.
pub fn prepare(section: &OidcSection) -> Result<Option<Arc<Oidc>>, Failure> {
    if section.issuer.is_empty() {
        return Ok(None);
    }
    let file = |path: &PathBuf| (!path.as_os_str().is_empty()).then(|| path.clone());
    let options = OidcOptions {
        issuer: section.issuer.clone(),
        client_id: section.client_id.clone(),
        client_secret: file(&section.client_secret),
        authority: file(&section.authority),
        users_by_group: section.users_by_group().map(|(group, user)| (group.into(), user.into())).collect(),
        groups_claim: section.groups_claim.clone(),
        name_claim: section.name_claim.clone(),
        scopes: section.scopes.clone(),
        provider_name: section.provider_name.clone(),
        session: section.session_ms.duration(),
    };
    Ok(Some(Arc::new(Oidc::new(options).map_err(Failure::Usage)?)))
}
