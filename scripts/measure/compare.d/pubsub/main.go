// The driver of scripts/measure/compare --pubsub, which starts the servers.
// docs/reference/performance.md describes the method.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

const (
	latencyEventsPerSecond = 2000
	rateWorkers            = 4
	warmUpSecondsMax       = 2
)

var (
	binaries    = flag.String("bin", "", "folder with broker-cli and bench")
	sideNames   = flag.String("sides", "", "the sides, comma-separated")
	only        = flag.String("only", "streams,latency,rate", "the measurements, comma-separated")
	rounds      = flag.Int("rounds", 3, "measured rounds, which follow a short warm-up")
	seconds     = flag.Int("seconds", 30, "how long each turn publishes")
	partitions  = flag.Int("partitions", 1, "partitions of each Highwater topic")
	streams     = flag.Int("streams", 1000, "unnamed streams")
	connections = flag.Int("connections", 0, "connections that the unnamed streams share (default: one each)")
	streamRate  = flag.Int("stream-rate", 100, "events per second for the unnamed streams")
)

// A side is a client with its servers.
type side struct {
	name    string
	servers cluster
	// run measures one turn on a new topic, which it then deletes.
	run func(topic string, load load) (result, error)
}

func main() {
	clusters := map[string]cluster{}
	flag.Func("server", "running servers, as SETTING=ADDRESS,...@PID,...", func(text string) error {
		setting, servers, err := parseCluster(text)
		clusters[setting] = servers
		return err
	})
	flag.Parse()
	// With so small a heap, the default would collect many times a second on the servers' cores.
	debug.SetGCPercent(400)
	if err := run(clusters); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(clusters map[string]cluster) error {
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument '%s'", flag.Arg(0))
	}
	if min(*rounds, *seconds, *partitions, *streams, *streamRate) < 1 || *connections < 0 {
		return errors.New("every number must be positive")
	}
	measurements := strings.Split(*only, ",")
	for _, name := range measurements {
		if !slices.Contains([]string{"streams", "latency", "rate"}, name) {
			return fmt.Errorf("unknown measurement '%s' in --only", name)
		}
	}
	nodes, nats := highwater{clusters["highwater"]}, clusters["nats"]
	known := map[string]side{
		"go":            {"Go stubs", nodes.cluster, nodes.stubs(false)},
		"go-idempotent": {"Go stubs, idempotency keys", nodes.cluster, nodes.stubs(true)},
		"rust":          {"Rust client", nodes.cluster, nodes.rustClient},
		"nats":          {"NATS JetStream", nats, jetStream{nats, false}.run},
		"nats-window":   {"NATS JetStream, equal window", nats, jetStream{nats, true}.run},
	}
	var sides []side
	for name := range strings.SplitSeq(*sideNames, ",") {
		side, ok := known[name]
		if !ok {
			return fmt.Errorf("unknown side '%s' in --sides", name)
		}
		sides = append(sides, side)
	}
	all := cluster{pids: slices.Concat(nodes.pids, nats.pids)}

	var failures []error
	// First, because memory that the nodes have freed would hide what the streams need.
	if slices.Contains(measurements, "streams") {
		failures = append(failures, measureStreams(nodes))
	}
	// Before the servers have large files to delete.
	if slices.Contains(measurements, "latency") {
		results, err := takeTurns("latency", sides, all, load{rate: latencyEventsPerSecond, workers: 1})
		failures = append(failures, err)
		printTable(fmt.Sprintf("From publish to delivery at %d events/s", latencyEventsPerSecond), sides, results,
			column{"p50, ms", 2, true, func(r result) float64 { return r.p50.Seconds() * 1000 }},
			column{"p99, ms", 2, true, func(r result) float64 { return r.p99.Seconds() * 1000 }})
	}
	if slices.Contains(measurements, "rate") {
		results, err := takeTurns("rate", sides, all, load{workers: rateWorkers})
		failures = append(failures, err)
		printTable("Published, delivered and acknowledged", sides, results,
			column{"events/s", 0, true, result.rate})
	}
	return errors.Join(failures...)
}

// takeTurns returns the results by side and round, without the warm-up. A side that fails takes no
// more turns, and the others continue.
func takeTurns(measurement string, sides []side, all cluster, load load) ([][]result, error) {
	results, failures := make([][]result, len(sides)), make([]error, len(sides))
	for round := 0; round <= *rounds; round++ {
		load.seconds = *seconds
		if round == 0 {
			load.seconds = min(*seconds, warmUpSecondsMax)
		}
		for turn := range sides {
			// Rotate the starting side, to spread ordering effects.
			index := (turn + round) % len(sides)
			if failures[index] != nil {
				continue
			}
			label := fmt.Sprintf("%s, round %d, %s", measurement, round, sides[index].name)
			all.waitUntilIdle()
			measured, err := sides[index].run(fmt.Sprintf("%s-%d-%d", measurement, round, index), load)
			if err != nil {
				failures[index] = fmt.Errorf("%s: %w", label, err)
				fmt.Fprintln(os.Stderr, "FAILED:", failures[index])
				continue
			}
			fmt.Fprintf(os.Stderr, "%s: %s\n", label, measured)
			if round > 0 {
				results[index] = append(results[index], measured)
			}
		}
	}
	return results, errors.Join(failures...)
}

// A result describes one turn.
type result struct {
	events int
	// From the first publish until the last acknowledgement is confirmed.
	elapsed time.Duration
	// Only at a fixed rate.
	p50, p99              time.Duration
	driverCPU, serversCPU time.Duration
}

func (r result) rate() float64 { return float64(r.events) / r.elapsed.Seconds() }

func (r result) String() string {
	text := fmt.Sprintf("%d events in %.1f s, %.0f/s", r.events, r.elapsed.Seconds(), r.rate())
	if r.p99 > 0 {
		text += fmt.Sprintf(", p50 %v, p99 %v", r.p50.Round(time.Microsecond), r.p99.Round(time.Microsecond))
	}
	return text
}

type column struct {
	heading  string
	digits   int
	hasRatio bool
	value    func(result) float64
}

// printTable takes ratios within a round, so that they hold when the machine's speed drifts.
func printTable(title string, sides []side, results [][]result, columns ...column) {
	columns = append(columns,
		column{"CPU s, driver", 1, false, func(r result) float64 { return r.driverCPU.Seconds() }},
		column{"CPU s, servers", 1, false, func(r result) float64 { return r.serversCPU.Seconds() }})
	var headings []string
	for _, column := range columns {
		headings = append(headings, column.heading)
		if column.hasRatio {
			headings = append(headings, "first row / this row")
		}
	}
	fmt.Printf("\n%s; median (range) of %d rounds of %d s\n\n", title, *rounds, *seconds)
	fmt.Printf("| | %s |\n| --- |%s\n", strings.Join(headings, " | "), strings.Repeat(" ---: |", len(headings)))
	for index, side := range sides {
		cells := []string{side.name}
		for _, column := range columns {
			var values, ratios []float64
			for round, own := range results[index] {
				values = append(values, column.value(own))
				if index > 0 && round < len(results[0]) {
					ratios = append(ratios, column.value(results[0][round])/column.value(own))
				}
			}
			cells = append(cells, spread(values, column.digits))
			if column.hasRatio {
				cells = append(cells, spread(ratios, 2))
			}
		}
		fmt.Printf("| %s |\n", strings.Join(cells, " | "))
	}
	fmt.Println()
}

// spread formats the median and the range.
func spread(values []float64, digits int) string {
	if len(values) == 0 {
		return ""
	}
	slices.Sort(values)
	last := len(values) - 1
	median := (values[last/2] + values[(last+1)/2]) / 2
	return fmt.Sprintf("%.*f (%.*f–%.*f)", digits, median, digits, values[0], digits, values[last])
}
