import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

import plot
import results
import serial_share
import tables


def rates(**sides):
    return results.Result("machine", {}, 30, {side: [{"rate": rate} for rate in values] for side, values in sides.items()})


class ReportTest(unittest.TestCase):
    def test_ratios_pair_the_rounds_that_both_sides_finished(self):
        saved = {"unlimited-100": rates(highwater=[10, 20, 90, 7], kafka=[5, 40, 30])}
        self.assertIn("| *ratio* | 2.0 (0.50–3.0) |", tables.sections(saved)["throughput"])

    def test_single_events_have_a_table_of_their_own(self):
        sides = {"highwater": [{"cpu_us": 300, "ack_p50_ms": 1}], "floor": [{"cpu_us": 200, "ack_p50_ms": 0.5}]}
        sections = tables.sections({"single-1": results.Result("machine", {}, 30, sides)})
        self.assertIn("| *ratio* | 1.50 | 2.0 |", sections["single"])
        self.assertEqual(sections["latency"], "")

    def test_run_replaces_only_its_own_loads(self):
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            results.save(folder, "fixed-100", rates(highwater=[1], kafka=[2]))
            results.save(folder, "unkeyed-12", rates(highwater=[3]))
            results.save(folder, "fixed-100", rates(highwater=[4]))
            self.assertEqual(results.read(folder), {"fixed-100": rates(highwater=[4]), "unkeyed-12": rates(highwater=[3])})

    def test_tables_replace_only_the_marked_text(self):
        page = "before\n<!-- results: soak -->\n\n{}\n\n<!-- end of results -->\nafter"
        self.assertEqual(tables.insert(page.format("old"), {"soak": "new", "serial": "unused"}), page.format("new"))

    def test_bars_are_proportional_to_the_medians(self):
        svg = ElementTree.fromstring(plot.draw({"three-unlimited": rates(highwater=[10, 20, 90], kafka=[60])}))
        ours, theirs = (float(bar.get("width")) for bar in svg.findall("{*}rect")[-2:])
        self.assertAlmostEqual(theirs / ours, 3, places=2)

    def test_serial_sample_counts_once(self):
        samples = ["sync-0 \n\t1 fdatasync\n\t2 Journal::commit_group", "sync-0 \n\t3 park", "raft-1 \n\t4 step", "raft-2 \n\t4 step"]
        self.assertEqual(serial_share.classify("\n\n".join(samples), {"sync"})["serial_percent"], 50)
        self.assertEqual(serial_share.classify("\n\n".join(samples), set())["serial_percent"], 25)
        self.assertEqual(serial_share.speedup(10, 16), 6.4)

    def test_profile_without_symbols_is_rejected(self):
        with self.assertRaisesRegex(RuntimeError, "needs symbols"):
            serial_share.classify("raft-0 \n\t1 [unknown]", set())
