//! Words that operators must not misread.

use super::*;

#[tokio::test]
async fn an_override_that_is_not_confirmed_names_its_risk() {
    let store = serve(Node::default()).await.to_string();
    for line in [
        ["lease", "free", "2001:db8::1"],
        ["frontend", "remove", "fe-b"],
        ["frontend", "declare-down", "fe-b"],
    ] {
        let failure = admin(&[&["--store", &store], &line[..]].concat()).await.unwrap_err();
        assert_eq!(failure.kind, ExitKind::Usage);
        assert!(failure.message.contains("two owners") && failure.message.contains("--i-made-sure"));
    }
}
