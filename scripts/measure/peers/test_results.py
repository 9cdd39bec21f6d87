"""Tests the reading of reports, the ratios, the table and the order of a run. No broker runs."""

import json
import pathlib
import re
import tempfile
import unittest

import clusters
import install
import rocketmq_producer
import run
from results import Result, compare, document, table
from works import LATENCY, PRODUCER, SINGLE, WORKS, Report, ReportError

OUTPUT = {"messages": 30, "seconds": 3.0, "messages_per_second": 10.0, "errors": 2, "latency_ms": {"p50": 1.5, "p99": 9.0},
          "last_error": "timeout"}


def result(number: int, peer: str, broker: str, rate: float, work: str = "single", p99_ms: float = 2.0, errors: int = 0) -> Result:
    """A result with a p50 of 1 ms."""
    return Result(number, peer, broker, work, Report(rate, 1.0, p99_ms, errors, None))


class ReportTest(unittest.TestCase):
    """The output of load programs."""

    def test_the_warm_up_of_the_producer_of_rocketmq_does_not_count(self) -> None:
        lines = [f"Current Time: 12:00 | Send TPS: {rate} | Max RT(ms): 9 | Average RT(ms):   1.500 | Send Failed: {failed} | "
                 "Response Failed: 0" for rate, failed in ((10, 5), (100, 5), (200, 7), (9, 9))]
        report = Report.parse(json.dumps(rocketmq_producer.report(["topic: bench", *lines], warm_up=1, seconds=2)))
        self.assertEqual((report.messages_per_second, report.errors), (150, 2))
        self.assertIsNone(rocketmq_producer.report(lines, warm_up=1, seconds=4))

    def test_the_last_line_is_the_report(self) -> None:
        report = Report.parse(f"a warning\n{json.dumps(OUTPUT)}\n")
        self.assertEqual(report, Report(10.0, 1.5, 9.0, 2, "timeout"))

    def test_other_output_is_an_error_that_shows_it(self) -> None:
        for output in ("", "no broker", "{}", "3", json.dumps({**OUTPUT, "latency_ms": None})):
            with self.subTest(output), self.assertRaisesRegex(ReportError, re.escape(repr(output))):
                Report.parse(output)


class ComparisonTest(unittest.TestCase):
    """Ratios and their presentation."""

    def test_a_ratio_divides_results_of_the_same_round_and_turn(self) -> None:
        found = [
            result(1, "nats", "NATS", 100), result(1, "nats", "LedgerMQ", 50),
            result(2, "nats", "NATS", 10), result(2, "nats", "LedgerMQ", 20),
            result(3, "nats", "NATS", 100), result(3, "nats", "LedgerMQ", 100),
            # The turn of another peer.
            result(1, "kafka", "LedgerMQ", 7000), result(1, "kafka", "Kafka", 1000),
        ]
        own, nats, kafka = compare(found, "LedgerMQ")
        self.assertEqual([own.broker, nats.broker, kafka.broker], ["LedgerMQ", "NATS", "Kafka"])
        self.assertEqual(str(nats.ratios["messages_per_second"]), "1.00 (0.50 to 2.00)")
        self.assertEqual(str(kafka.ratios["messages_per_second"]), "7.00 (7.00 to 7.00)")
        self.assertEqual((own.medians["messages_per_second"], own.ratios), (75, {}))

    def test_a_round_without_a_partner_or_with_zero_does_not_count(self) -> None:
        found = [
            result(1, "nats", "NATS", 100), result(2, "nats", "NATS", 0), result(2, "nats", "LedgerMQ", 5),
            result(3, "nats", "NATS", 10), result(3, "nats", "LedgerMQ", 5),
        ]
        self.assertEqual(str(compare(found, "LedgerMQ")[1].ratios["messages_per_second"]), "0.50 (0.50 to 0.50)")
        self.assertEqual(compare(found[:1], "LedgerMQ")[0].ratios, {})

    def test_the_table_compares_rates_or_latencies(self) -> None:
        found = [
            result(1, "nats", "NATS", 12345.6, errors=1234), result(1, "nats", "LedgerMQ", 24691.2),
            result(1, "nats", "NATS", 1000, "latency", 4.0), result(1, "nats", "LedgerMQ", 1000, "latency", 6.0),
        ]
        rows = [[cell.strip() for cell in line.strip("|").split("|")] for line in table(compare(found, "LedgerMQ")).splitlines()]
        self.assertEqual(rows[2:], [
            [SINGLE.title, "LedgerMQ", "24,691", "1.0 ms", "2.0 ms", ""],
            ["", "NATS (1,234 sends failed)", "12,346", "1.0 ms", "2.0 ms", "messages/s 2.00 (2.00 to 2.00)"],
            [LATENCY.title, "LedgerMQ", "1,000", "1.0 ms", "6.0 ms", ""],
            ["", "NATS", "1,000", "1.0 ms", "4.0 ms", "p50 1.00 (1.00 to 1.00), p99 1.50 (1.50 to 1.50)"],
        ])

    def test_json_has_the_summary_and_every_round(self) -> None:
        found = [result(1, "nats", "NATS", 100), result(1, "nats", "LedgerMQ", 50)]
        read = json.loads(json.dumps(document(compare(found, "LedgerMQ"), found)))
        ratio = read["summary"][1]["ledgermq_ratio"]["messages_per_second"]
        self.assertEqual(ratio, {"median": 0.5, "minimum": 0.5, "maximum": 0.5})
        self.assertEqual([each["report"]["messages_per_second"] for each in read["rounds"]], [100, 50])


class RunTest(unittest.TestCase):
    """The order of measurements, and the files of the peers."""

    def test_ledgermq_runs_between_both_settings_of_a_peer(self) -> None:
        options = run.parse(["--binary", "ledgermq", "--peer", "nats", "--rounds", "2"])
        nats = f"NATS {install.version('nats')}"
        order = [(number, cluster.name) for number, _, cluster in run.turns(options)]
        self.assertEqual(order, [(1, nats), (1, "LedgerMQ"), (1, f"{nats} with fsync"),
                                 (2, f"{nats} with fsync"), (2, "LedgerMQ"), (2, nats)])

    def test_every_load_program_gets_the_same_work(self) -> None:
        for name in clusters.PEERS:
            cluster = clusters.peer(name, False, pathlib.Path("ledgermq"))
            for work in set(WORKS) - {PRODUCER}:
                options = dict(re.findall(r" -+([a-z][a-z-]*)=(\d+)(?= |$)", " ".join(map(str, cluster.load(work, 5, 10)))))
                in_flight = int(options["in-flight"]) * int(options.get("batch", 1))
                found = (in_flight, int(options["size"]), int(options["rate"]))
                self.assertEqual(found, (work.in_flight, work.size, work.rate), name)

    def test_the_document_names_the_installed_versions(self) -> None:
        page = (install.HERE.parents[2] / "docs/internals/benchmarks.md").read_text(encoding="utf-8")
        names = [clusters.peer(name, False, pathlib.Path("ledgermq")).name for name in clusters.PEERS]
        self.assertEqual([name for name in names if name not in page], [])

    def test_configurations_are_complete(self) -> None:
        values = dict.fromkeys(("number", "data", "flush_messages", "sync_interval", "id", "role", "topic"), "x")
        templates = [path for path in install.HERE.glob("*/*") if path.suffix in (".properties", ".conf", ".json")]
        self.assertEqual(len(templates), 8)
        with tempfile.TemporaryDirectory() as directory:
            for template in templates:
                name = str(template.relative_to(install.HERE))
                written = clusters.render(pathlib.Path(directory) / name, name, **values)
                self.assertNotIn("$", written.read_text(encoding="utf-8"), name)


if __name__ == "__main__":
    unittest.main()
