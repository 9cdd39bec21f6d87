//! An import and an export across the recovery of one broker group.

use std::path::Path;

use testkit::{Local, binary, by, ended};

use crate::cluster::recover::lose_and_recover_g1;

#[test]
fn no_import_or_export_continues_after_the_recovery_of_a_broker_group() {
    let (local, _) = Local::start(3, 1);
    let scratch = tempfile::tempdir().unwrap();
    let ends = |code: i32, script: &str| {
        let programs = Path::new(binary()).parent().unwrap();
        let mut shell = by("bash", &["-ec", script]);
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("LEDGERMQ_ENDPOINT", &local.endpoint).current_dir(scratch.path());
        ended(shell).code(code)
    };
    // Delayed messages have no offsets that could show a loss.
    ends(
        0,
        r#"ledgermq topic create t --type delay; ledgermq cluster remove-voter 1 --group g1 --yes
           seq 3 | sed 's/.*/{"body": &, "delay": "1h"}/' > rows"#,
    );
    let import = "ledgermq topic import t --from-file - --state state --timeout 60s";
    let stopped = format!("(cat rows; echo nonsense) | {import}");
    ends(1, &stopped);
    assert!(ends(1, &stopped).err.contains("continuing an interrupted import"));
    // The limit on the size of files kills the export.
    let export = "ledgermq topic export t --timeout 60s";
    ends(-1, &format!("ulimit -c 0 -f 0; exec {export} --out file"));
    ends(0, &format!("{export} > $(echo file.*.partial)"));

    lose_and_recover_g1(&local);
    ends(0, "ledgermq send t --body later --delay 1h --timeout 60s");

    let refused = ends(2, &format!("cat rows | {import}"));
    assert!(
        refused.err.contains("restored or recovered") && refused.err.contains("delete that file"),
        "{refused:?}"
    );
    let again = ends(0, &format!("{export} --out file"));
    assert!(again.out.contains("exported 4 messages") && !again.err.contains("continuing"), "{again:?}");

    // The state of a released command has no counts.
    let uncounted = ends(0, &format!(r#"sed -i 's/"recoveries":{{[^}}]*}},//' state; cat rows | {import}"#));
    assert!(uncounted.err.contains("warning: broker group g1 was recovered"), "{uncounted:?}");
}
