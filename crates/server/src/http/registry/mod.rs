//! The REST API of Confluent's Schema Registry. `docs/reference/schemas.md` lists its routes and their rights.

mod call;
mod schemas;
mod settings;
mod subjects;

use hyper::Method;

use crate::auth::permissions::Scope::{Administer, Append};
use crate::http::registry::call::serve;
use crate::http::response::protocol::REGISTRY_JSON;
use crate::http::routing::route::{Route, RouteSpec};

/// Each handler checks the rights on its subject. Reading needs either of two scopes, so those routes name none.
pub(super) fn routes() -> Vec<Route> {
    let get = |path| RouteSpec::new(Method::GET, path, None, "");
    let post = |path, scope| RouteSpec::new(Method::POST, path, scope, "");
    let put = |path| RouteSpec::new(Method::PUT, path, Some(Administer), "");
    let delete = |path| RouteSpec::new(Method::DELETE, path, Some(Administer), "");
    let version = "/subjects/{subject}/versions/{version}";

    let mut routes = vec![
        get("/contexts").async_handler(|call, params| serve(call, params, schemas::contexts)),
        get("/schemas").async_handler(|call, params| serve(call, params, schemas::list)),
        get("/schemas/types").async_handler(|call, params| serve(call, params, schemas::types)),
        get("/schemas/ids/{id}").async_handler(|call, params| serve(call, params, schemas::show)),
        get("/schemas/guids/{guid}").async_handler(|call, params| serve(call, params, schemas::show)),
        get("/schemas/ids/{id}/schema").async_handler(|call, params| serve(call, params, schemas::text)),
        get("/schemas/ids/{id}/subjects")
            .async_handler(|call, params| serve(call, params, schemas::subjects)),
        get("/schemas/ids/{id}/versions")
            .async_handler(|call, params| serve(call, params, schemas::versions)),
        get("/subjects").async_handler(|call, params| serve(call, params, subjects::list)),
        post("/subjects/{subject}", None)
            .async_handler(|call, params| serve(call, params, subjects::look_up)),
        delete("/subjects/{subject}").async_handler(|call, params| serve(call, params, subjects::delete)),
        get("/subjects/{subject}/versions")
            .async_handler(|call, params| serve(call, params, subjects::versions)),
        post("/subjects/{subject}/versions", Some(Append))
            .async_handler(|call, params| serve(call, params, subjects::register)),
        get(version).async_handler(|call, params| serve(call, params, subjects::version)),
        delete(version).async_handler(|call, params| serve(call, params, subjects::delete_version)),
        get("/subjects/{subject}/versions/{version}/schema")
            .async_handler(|call, params| serve(call, params, subjects::text)),
        get("/subjects/{subject}/versions/{version}/referencedby")
            .async_handler(|call, params| serve(call, params, subjects::referrers)),
    ];

    for path in
        ["/compatibility/subjects/{subject}/versions", "/compatibility/subjects/{subject}/versions/{version}"]
    {
        routes.push(post(path, None).async_handler(|call, params| serve(call, params, subjects::check)));
    }
    for path in ["/config", "/config/", "/config/{subject}"] {
        routes.push(get(path).async_handler(|call, params| serve(call, params, settings::level)));
        routes.push(put(path).async_handler(|call, params| serve(call, params, settings::set_level)));
        routes.push(delete(path).async_handler(|call, params| serve(call, params, settings::unset_level)));
    }
    for path in ["/mode", "/mode/", "/mode/{subject}"] {
        routes.push(get(path).async_handler(|call, params| serve(call, params, settings::mode)));
        routes.push(put(path).async_handler(|call, params| serve(call, params, settings::set_mode)));
    }
    routes.push(
        delete("/mode/{subject}").async_handler(|call, params| serve(call, params, settings::unset_mode)),
    );

    routes.into_iter().map(|route| route.consumes(REGISTRY_JSON).emulated()).collect()
}
