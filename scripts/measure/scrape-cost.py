#!/usr/bin/env python3
"""Measures the cost of scraping the metrics of a node once a second: processor time per send, and sends per second.

A cluster of one node is loaded in short rounds, and scraped in every second one. Example:

    scripts/measure/scrape-cost.py --binary target/release/ledgermq --rounds 20
"""

import contextlib
import statistics
import tempfile
import threading
import time
import urllib.request

import pairs
from nodes import MeasuredCluster


class Scraper:
    """Scrapes once a second while its context is active."""

    def __init__(self, url):
        self.url, self.over, self.bytes = url, threading.Event(), 0

    def __enter__(self):
        self.over.clear()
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


def round_of(node, seconds, scraper):
    with scraper or contextlib.nullcontext():
        return pairs.load(node, seconds)


def cost_of_a_scrape(scraper, node, windows, seconds):
    """The processor seconds per second for one scrape a second, in addition to those of an idle node."""
    costs = []
    for _ in range(windows):
        used = node.exact_cpu_seconds()
        time.sleep(seconds)
        idle = node.exact_cpu_seconds() - used
        used = node.exact_cpu_seconds()
        with scraper:
            time.sleep(seconds)
        costs.append((node.exact_cpu_seconds() - used - idle) / seconds)
    return statistics.median(costs)


def main():
    arguments = pairs.parser(__doc__, rounds=20, seconds=5)
    arguments.add_argument("--topics", type=int, default=0, help="additional topics, each with a message and a consumer group")
    arguments.add_argument("--window", type=int, default=20, help="seconds of each of the ten measurements without load")
    options = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="ledgermq-scrape-cost-") as data:
        with MeasuredCluster(options.binary, f"{data}/node", options.port) as node:
            node.start_dev()
            for number in range(options.topics):
                for what in (["send", f"t{number}", "--body", "x"], ["receive", f"t{number}", "--group", f"g{number % 100}", "--no-ack"]):
                    node.attempt(*what, "--endpoint", node.endpoint, timeout=None)
            scraper = Scraper(f"http://127.0.0.1:{node.base_port + 1}/metrics")
            pairs.load(node, options.seconds)
            pairs.compare("scrapes", options.rounds, lambda scrapes: round_of(node, options.seconds, scraper if scrapes else None))
            scrape = cost_of_a_scrape(scraper, node, 5, options.window)
    print(f"one scrape per second takes {scrape * 1000:.2f} ms of processor time per second: {scrape * 100:.2f} % of one core")
    print(f"the page has {scraper.bytes} bytes")


if __name__ == "__main__":
    main()
