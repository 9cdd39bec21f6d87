//! The client library with TLS and access control.

use client::{Client, ErrorKind, Message};
use testkit::PATIENCE;

use super::site::{SECRET, SOURCE, Site};

#[tokio::test]
async fn the_library_proves_its_user_as_the_command_line_does() {
    let site = Site::with(&[SOURCE]);
    let file = |name: &str| site.directory().join(name);
    let plain = Client::builder().endpoints(&site.address(SOURCE, 0)).timeout(PATIENCE);
    let trusting = plain.clone().tls_ca(file("ca.pem"));
    for builder in [
        trusting.clone().access_key("admin", SECRET),
        trusting.clone().access_key_file("admin", file("secret")),
        trusting.clone().certificate("admin", file("admin.pem"), file("admin.key")),
    ] {
        assert!(!format!("{builder:?}").contains(SECRET));
        let client = builder.connect().await.unwrap();
        client.send(Message::new("jobs", "one")).await.unwrap();
        let worker =
            client.worker("g", "jobs").max_jobs(1).run(|_| async { Ok(Message::new("results", "one")) });
        assert_eq!(worker.await.unwrap().done, 1);
    }

    let stranger =
        trusting.clone().access_key("admin", "not-the-secret-of-the-administrator").connect().await.unwrap();
    let refused =
        stranger.send_all(["a", "a", "b"].map(|group| Message::new("jobs", "x").message_group(group))).await;
    let refused: Vec<_> = refused.into_iter().map(Result::unwrap_err).collect();
    assert_eq!(
        refused.iter().map(|it| it.kind()).collect::<Vec<_>>(),
        [ErrorKind::Denied, ErrorKind::EarlierFailed, ErrorKind::Denied]
    );
    assert!(refused.iter().all(|it| !it.is_outcome_unknown() && !it.to_string().contains("--access-key")));

    // Only some of these fit into the queue.
    let large =
        stranger.send_all((0..12).map(|_| Message::new("jobs", vec![0; 4 << 20]).message_group("a"))).await;
    assert!(
        large[1..].iter().all(|it| it.as_ref().unwrap_err().kind() == ErrorKind::EarlierFailed),
        "{large:?}"
    );

    for (builder, kind) in [
        (plain.clone().tls_ca(file("users.pem")), ErrorKind::Unavailable),
        (trusting.clone().tls_server_name("another.example.com"), ErrorKind::Unavailable),
        (trusting.access_key_file("admin", file("missing")), ErrorKind::Config),
        (plain.clone().certificate("admin", file("admin.pem"), file("admin.key")), ErrorKind::Config),
        (plain.endpoints("no port"), ErrorKind::Config),
    ] {
        assert_eq!(builder.connect().await.unwrap_err().kind(), kind);
    }
}
