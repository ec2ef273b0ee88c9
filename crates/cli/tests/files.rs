//! Files of JSON lines and of spreadsheets go into a topic, and come out again.

use std::io::Read as _;
use std::process::{Command, Stdio};

use bytes::Bytes;
use kalda_client::Record;
use kalda_testing::Broker;

use crate::records::{content, run};

#[tokio::test]
async fn produce_is_the_exact_reverse_of_consume() {
    let broker = Broker::start().await;
    run(&broker, "topic create t copy -p 3", "").unwrap();
    let (producer, binary) =
        (broker.client().build().unwrap().producer().unwrap(), Bytes::from_static(b"\0\xff\n"));
    for record in [
        Record::to("t")
            .key(binary.clone())
            .value(binary.clone())
            .header("h", Some(binary))
            .header("h", None),
        Record::to("t").partition(2).key("tombstone"),
        Record::to("t").key("").value("null").header("ü", Some(Bytes::new())),
    ] {
        producer.send(record).await.unwrap().await.unwrap();
    }
    run(&broker, "produce copy -J --keep-partitions", &run(&broker, "consume t -eJ", "").unwrap())
        .unwrap();
    assert_eq!(content(&broker, "copy").await, content(&broker, "t").await);
}

#[tokio::test]
async fn a_spreadsheet_is_read_in_each_encoding() {
    let (broker, file) = (Broker::start().await, tempfile::NamedTempFile::new().unwrap());
    let produce = |bytes: &[u8], more: &str| {
        std::fs::write(&file, bytes).unwrap();
        run(&broker, &format!("produce t {} --csv --key-field id{more}", file.path().display()), "")
    };
    let (text, latin) = ("\u{feff}id;name\r\n01;Noë\r\n", b"id;name\r\n01;No\xeb\r\n");
    produce(text.as_bytes(), "").unwrap();
    produce(text.as_bytes(), " --encoding windows-1252").unwrap();
    produce(&Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)), "").unwrap();
    assert!(produce(latin, "").unwrap_err().contains("--encoding"));
    produce(latin, " --encoding windows-1252").unwrap();
    assert_eq!(
        run(&broker, "consume t -e -K=", "").unwrap(),
        "01={\"id\":\"01\",\"name\":\"Noë\"}\n".repeat(4)
    );
    assert!(run(&broker, "consume t -c1 --csv", "").unwrap().contains(r#","'01","{""id"""#));
}

#[tokio::test]
async fn the_lines_of_a_text_have_the_ends_of_any_system() {
    let broker = Broker::start().await;
    run(&broker, "produce t --encoding utf-8", "a\rb\r\nc\nd\r").unwrap();
    assert_eq!(run(&broker, "consume t -e", "").unwrap(), "a\nb\nc\nd\n");
}

#[tokio::test]
async fn an_error_names_its_line_and_what_was_stored() {
    let broker = Broker::start().await;
    for (options, third) in
        [("--key-field id", "{}".to_owned()), ("-X max.request.size=500", "x".repeat(600))]
    {
        let error =
            run(&broker, &format!("produce t {options}"), &format!("{{\"id\":1}}\n\n{third}\n"))
                .unwrap_err();
        assert!(error.contains("line 3 ") && error.contains("1 of the records"), "{error}");
    }
}

#[tokio::test]
async fn a_large_file_is_sent_whole_or_not_at_all_with_or_without_a_temporary_file() {
    let (broker, home) = (Broker::start().await, tempfile::tempdir().unwrap());
    let lines =
        String::from_iter((0..700).map(|id| format!("{{\"id\":{id},\"note\":\"{id:01000}\"}}\n")));
    for (topic, temporary) in [("spooled", home.path()), ("reread", &home.path().join("missing"))] {
        let produce = |text: &str| {
            std::fs::write(home.path().join("input"), text).unwrap();
            let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
            command.args([
                "produce",
                topic,
                "input",
                "--key-field",
                "id",
                "-b",
                &broker.bootstrap_servers(),
            ]);
            command.current_dir(&home).env("TMPDIR", temporary).output().unwrap()
        };
        let refusal = String::from_utf8(produce(&format!("{lines}{{}}\n")).stderr).unwrap();
        assert!(refusal.contains("line 701 "), "{refusal}");
        assert!(produce(&lines).status.success());
        assert!(run(&broker, &format!("consume {topic} -e"), "").unwrap() == lines);
    }
}

#[tokio::test]
async fn records_are_selected_by_times_and_by_terms() {
    let broker = Broker::start().await;
    run(&broker, "topic create t -c retention.ms=100y", "").unwrap();
    let lines = (0..5).map(|day| {
        format!("{{\"ts\":{},\"key\":{day},\"value\":{{\"n\":{day}}}}}\n", day * 86_400_000)
    });
    run(&broker, "produce t -J", &String::from_iter(lines)).unwrap();
    let keys = |options| run(&broker, &format!("consume t -f %k {options}"), "").unwrap();
    assert_eq!(keys("-o 1970-01-02 -o e@1970-01-04T00:00:00Z"), "12");
    assert_eq!(keys("-o e@1h-ago --match $.n>1 -c 2"), "23");
}

#[tokio::test]
async fn an_export_fails_if_records_are_deleted_before_it_reads_them() {
    let broker = Broker::start().await;
    run(&broker, "produce big", &format!("{}\n", "x".repeat(100_000)).repeat(100)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["topic", "export", "big", "-b", &broker.bootstrap_servers()]);
    let mut export = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The full pipe holds the export back.
    export.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    run(&broker, "topic empty big --yes", "").unwrap();
    let output = export.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("to 99 of partition 0 were deleted"),
        "{errors}"
    );
}

#[tokio::test]
async fn a_spare_word_erases_nothing_and_a_dry_run_sends_no_dead_letter() {
    let broker = Broker::start().await;
    run(&broker, "produce people -K:", "Anna:1\nAnna Smith:2\n").unwrap();
    let refusal = run(&broker, "topic erase people --key Anna Smith --yes", "").unwrap_err();
    assert!(refusal.contains("Smith"), "{refusal}");
    let refusal = run(&broker, "share-groups --redrive --topic people --dry-run", "").unwrap_err();
    assert!(refusal.contains("has no --dry-run"), "{refusal}");
    assert_eq!(content(&broker, "people").await.len(), 2);
}
