//! The ends of a session, at every route and for requests that are under way; and the challenge of every 401.

use std::sync::Arc;

use broker::access::authorizer::AccessControl;
use credentials::secrets_key::SecretsKey;
use machine::AccessAction;
use machine::access::Role;
use machine::catalog::TopicType;
use machine::features::FeatureLevel;
use machine::settings::GroupSettings;
use raft::clock;
use serde_json::json;
use testkit::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use web_port::session::{AGE_MAX, IDLE_MAX, Session};

use super::support::{Answer, Port};
use crate::edge::access::support::{Guarded, KEY, SECRET};
use crate::edge::consuming::flow;
use crate::edge::support::Server;

const SESSION: &str = "/api/v1/session";
/// The routes that need no user.
const OPEN: [&str; 6] = [
    "GET /openapi.json",
    "POST /session",
    "DELETE /session",
    "GET /session/oidc",
    "POST /session/oidc/start",
    "POST /session/oidc/finish",
];

struct Scene {
    guarded: Guarded,
    port: Port,
}

impl Scene {
    async fn at(level: FeatureLevel) -> Scene {
        let access = AccessControl::On(Arc::new(SecretsKey::of_bytes(&KEY)));
        let members = testkit::members(1);
        let server = Server::start_member(&members, 1, (1, level), |options| options.access = access.clone());
        let guarded = Guarded::of(server.await).await;
        guarded.user("admin", Role::Admin, Vec::new()).await;
        Scene { port: Port::of(&guarded.server, access).await, guarded }
    }

    async fn log_in(&self, user: &str) -> String {
        let login = json!({ "user": user, "secret": SECRET }).to_string();
        self.port.ask("POST", SESSION, &[], &login).await.cookie()
    }

    async fn ask(&self, verb: &str, cookie: &str) -> Answer {
        self.port.ask(verb, SESSION, &[("cookie", cookie)], "").await
    }

    async fn update(&self, user: &str, secret: Option<&str>, enabled: Option<bool>) {
        let sealed = |secret: &str| SecretsKey::of_bytes(&KEY).seal(user, secret.as_bytes()).expect("sealed");
        let secret = secret.map(sealed).unwrap_or_default();
        self.guarded
            .change(AccessAction::UpdateUser { name: user.into(), secret, role: None, enabled })
            .await;
    }

    /// The answers of all routes that need a user, from the description of the API.
    async fn of_all_routes(&self, headers: &[(&str, &str)]) -> Vec<(String, Answer)> {
        let mut answers = Vec::new();
        for (path, verbs) in web::api::openapi::document()["paths"].as_object().expect("paths") {
            for verb in verbs.as_object().expect("verbs").keys().map(|verb| verb.to_uppercase()) {
                let route = format!("{verb} {path}");
                if !OPEN.contains(&route.as_str()) {
                    let path = format!("/api/v1{}", path.replace(['{', '}'], ""));
                    let answer = timeout(PATIENCE, self.port.ask(&verb, &path, headers, "")).await;
                    answers.push((route.clone(), answer.expect(&route)));
                }
            }
        }
        assert!(answers.len() > web::api::calls::CALLS.len());
        answers
    }
}

fn begun_before(ago_ms: u64, used_ago_ms: u64) -> String {
    let session = Session::begin("admin".into(), SECRET.into(), clock::now_ms() - ago_ms);
    let session = session.used(clock::now_ms() - used_ago_ms).unwrap_or(session);
    let set = session.set_cookie(&SecretsKey::of_bytes(&KEY), false).expect("random bytes");
    set.split(';').next().expect("a value").to_owned()
}

#[tokio::test]
async fn a_session_that_has_ended_opens_no_route_and_never_comes_back() {
    let scene = Scene::at(FeatureLevel::NEWEST).await;
    let (idle_ms, age_ms) = (IDLE_MAX.as_millis() as u64, AGE_MAX.as_millis() as u64);
    let mut ended = vec![("idle", begun_before(idle_ms, idle_ms)), ("old", begun_before(age_ms, 0))];
    let other = begun_before(1_000, 1_000);
    for user in
        ["logout", "new-secret", "secret-again", "disabled", "enabled-again", "deleted", "created-again"]
    {
        scene.guarded.user(user, Role::Admin, Vec::new()).await;
        let cookie = scene.log_in(user).await;
        assert_eq!(scene.ask("GET", &cookie).await.status, 200, "{user}");
        match user {
            "logout" => assert_eq!(scene.ask("DELETE", &cookie).await.json()["everywhere"], true),
            "new-secret" | "secret-again" => scene.update(user, Some("another-secret-of-16"), None).await,
            "disabled" | "enabled-again" => scene.guarded.disable(user).await,
            _ => scene.guarded.change(AccessAction::DeleteUser { name: user.into() }).await,
        }
        ended.push((user, cookie));
    }
    scene.update("secret-again", Some(SECRET), None).await;
    scene.update("enabled-again", None, Some(true)).await;
    scene.guarded.user("created-again", Role::Admin, Vec::new()).await;
    for (end, cookie) in &ended {
        for (route, answer) in scene.of_all_routes(&[("cookie", cookie)]).await {
            assert_eq!((answer.status, answer.header("set-cookie")), (401, None), "{end}: {route}");
        }
    }
    for user in ["secret-again", "enabled-again", "created-again", "logout"] {
        assert_eq!(scene.ask("GET", &scene.log_in(user).await).await.status, 200, "a new session of {user}");
    }
    assert_eq!(scene.ask("DELETE", &begun_before(500_000, 0)).await.status, 200);
    assert_eq!(scene.ask("GET", &other).await.status, 200, "another session of the same user");
}

#[tokio::test]
async fn a_logout_ends_the_requests_that_are_under_way_at_every_feature_level() {
    for level in [FeatureLevel::NEWEST, FeatureLevel(FeatureLevel::ENDED_SESSIONS.0 - 1)] {
        let scene = Scene::at(level).await;
        scene.guarded.server.topic("jobs", TopicType::Normal, 1).await;
        flow::group(&scene.guarded.server, "workers", GroupSettings::default()).await;
        let cookie = scene.log_in("admin").await;
        let headers = [("cookie", cookie.as_str())];
        let wait = r#"{"topic": "jobs", "wait": "20s"}"#;
        let poll = scene.port.begin("POST", "/api/v1/groups/workers/receive", &headers, wait).await;
        let mut events = scene.port.begin("GET", "/api/v1/events", &headers, "").await;
        events.read_u8().await.unwrap();
        // The node asks for the body after its first check of the session.
        let (body, mut slow) =
            (r#"{"name": "late"}"#, TcpStream::connect(scene.port.address()).await.unwrap());
        let head = format!(
            "POST /api/v1/users HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncookie: {cookie}\r\n\
             expect: 100-continue\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        slow.write_all(head.as_bytes()).await.unwrap();
        assert_eq!(slow.read_u8().await.unwrap(), b'H');

        let everywhere = level == FeatureLevel::NEWEST;
        assert_eq!(scene.ask("DELETE", &cookie).await.json()["everywhere"], everywhere);
        slow.write_all(body.as_bytes()).await.unwrap();
        for (mut stream, expected) in
            [(poll, "HTTP/1.1 401"), (slow, "HTTP/1.1 401"), (events, "event: over")]
        {
            let mut rest = String::new();
            timeout(PATIENCE, stream.read_to_string(&mut rest)).await.expect(expected).unwrap();
            assert!(rest.contains(expected), "level {level}: {rest}");
        }
        assert_eq!(scene.ask("GET", &cookie).await.status, 401, "level {level}");
    }
}

#[tokio::test]
async fn every_401_has_a_challenge_and_only_programs_are_asked_for_a_password() {
    let scene = Scene::at(FeatureLevel::NEWEST).await;
    let mozilla = ("user-agent", "Mozilla/5.0");
    for (headers, scheme) in [
        (&[][..], "Basic "),
        (&[mozilla, ("cookie", "route=node2")], "Basic "),
        (&[("sec-fetch-site", "same-origin")], "Session "),
        (&[mozilla, ("accept-language", "en")], "Session "),
    ] {
        let mut answers = scene.of_all_routes(headers).await;
        let login = scene.port.ask("POST", SESSION, headers, r#"{"user": "admin", "secret": "wrong"}"#).await;
        answers.push(("POST /session".to_owned(), login));
        for (route, answer) in answers {
            let challenge = answer.header("www-authenticate").unwrap_or_default();
            assert!(answer.status == 401 && challenge.starts_with(scheme), "{route} {headers:?}: {answer:?}");
        }
    }
}

#[tokio::test]
async fn a_cookie_is_secure_if_the_client_uses_tls_and_stays_so() {
    let scene = Scene::at(FeatureLevel::NEWEST).await;
    let login = json!({ "user": "admin", "secret": SECRET }).to_string();
    for (header, is_secure) in [
        (("origin", "https://mq.example"), true),
        (("x-forwarded-proto", "HTTPS, http"), true),
        (("forwarded", "for=10.0.0.7; proto=\"https\""), true),
        (("x-forwarded-proto", "http"), false),
    ] {
        let answer = scene.port.ask("POST", SESSION, &[header], &login).await;
        assert_eq!(answer.header("set-cookie").unwrap().ends_with("; Secure"), is_secure, "{header:?}");
        let (key, cookie) = (SecretsKey::of_bytes(&KEY), answer.cookie().parse().unwrap());
        let sent = [("cookie".parse().unwrap(), cookie)].into_iter().collect();
        let renewed =
            Session::of_headers(&sent, &key, raft::clock::now_ms()).unwrap().set_cookie(&key, false).unwrap();
        assert_eq!(renewed.ends_with("; Secure"), is_secure, "{header:?}");
    }
}

/// A restored cluster has the users and the secrets key of its original, but another id, and not all of its logouts.
#[tokio::test]
async fn a_session_lives_only_in_the_cluster_of_its_login() {
    let (original, restored) = (Scene::at(FeatureLevel::NEWEST).await, Scene::at(FeatureLevel::NEWEST).await);
    let mut catalog = original.guarded.server.node.catalog_changes();
    timeout(PATIENCE, catalog.wait_for(|catalog| catalog.cluster_id.is_some()))
        .await
        .unwrap()
        .map(drop)
        .unwrap();
    let cookie = original.log_in("admin").await;
    assert_eq!(original.ask("GET", &cookie).await.status, 200);
    assert_eq!(restored.ask("GET", &cookie).await.status, 401);
    assert_eq!(restored.ask("GET", &restored.log_in("admin").await).await.status, 200);
}
