#!/usr/bin/env python3
"""Measures the cost of scraping the metrics of a node once a second: processor time per send, and sends per second.

A cluster of one node is loaded in short rounds, and scraped in every second one. The rounds of a pair follow each other, so
that other load on the machine affects both. Example:

    scripts/measure/scrape-cost.py --binary target/release/ledgermq --rounds 20
"""

import argparse
import statistics
import sys
import tempfile
import threading
import time
import urllib.request

from nodes import MeasuredCluster


class Scraper:
    """Scrapes once a second while its context is active."""

    def __init__(self, url):
        self.url, self.over, self.bytes = url, threading.Event(), 0

    def __enter__(self):
        self.thread = threading.Thread(target=self.scrape)
        self.thread.start()

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()

    def scrape(self):
        while True:
            self.bytes = len(urllib.request.urlopen(self.url, timeout=10).read())
            if self.over.wait(1):
                return


def round_of(node, seconds):
    """The node's processor time per send in microseconds, and the sends per second."""
    used = node.cpu_seconds()
    report = node.ask("bench", "send", "--seconds", seconds, "--warm-up", "0")
    used = node.cpu_seconds() - used
    return used * 1e6 / report["messages"], report["messages"] / seconds


def cost_of_a_scrape(scraper, node, windows, seconds):
    """The processor seconds per second for one scrape a second, in addition to those of an idle node."""
    costs = []
    for _ in range(windows):
        used = node.cpu_seconds()
        time.sleep(seconds)
        idle = node.cpu_seconds() - used
        scraper.over.clear()
        used = node.cpu_seconds()
        with scraper:
            time.sleep(seconds)
        costs.append((node.cpu_seconds() - used - idle) / seconds)
    return statistics.median(costs)


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--binary", required=True)
    arguments.add_argument("--rounds", type=int, default=20)
    arguments.add_argument("--seconds", type=int, default=5, help="length of a round")
    arguments.add_argument("--port", type=int, help="[default: a free one]")
    arguments.add_argument("--topics", type=int, default=0, help="additional topics, each with a message and a consumer group")
    options = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="ledgermq-scrape-cost-") as data:
        with MeasuredCluster(options.binary, f"{data}/node", options.port) as node:
            node.start_dev()
            for number in range(options.topics):
                for what in (["send", f"t{number}", "--body", "x"], ["receive", f"t{number}", "--group", f"g{number % 100}", "--no-ack"]):
                    node.attempt(*what, "--endpoint", node.endpoint, timeout=None)
            scraper = Scraper(f"http://127.0.0.1:{node.base_port + 1}/metrics")
            round_of(node, options.seconds)
            plain, scraped = [], []
            for number in range(options.rounds):
                order = [True, False] if number % 2 else [False, True]
                for scrapes in order:
                    if scrapes:
                        scraper.over.clear()
                        with scraper:
                            scraped.append(round_of(node, options.seconds))
                    else:
                        plain.append(round_of(node, options.seconds))
                print(f"round {number + 1}: {plain[-1][0]:.1f} and {scraped[-1][0]:.1f} us per send", file=sys.stderr, flush=True)
            scrape = cost_of_a_scrape(scraper, node, 5, 20)
    cpu = [with_it[0] / without[0] for with_it, without in zip(scraped, plain)]
    rate = [with_it[1] / without[1] for with_it, without in zip(scraped, plain)]
    for name, ratios in (("processor time per send", cpu), ("sends per second", rate)):
        low, median, high = (statistics.quantiles(ratios, n=4))
        print(f"{name}, scraped relative to not scraped: median {median:.4f}, quartiles {low:.4f} to {high:.4f}, of {len(ratios)} pairs")
    print(f"one scrape per second takes {scrape * 1000:.2f} ms of processor time per second: {scrape * 100:.2f} % of one core")
    print(f"without: {statistics.median(it[0] for it in plain):.2f} us and {statistics.median(it[1] for it in plain):.0f} sends per second; the page has {scraper.bytes} bytes")


if __name__ == "__main__":
    main()
