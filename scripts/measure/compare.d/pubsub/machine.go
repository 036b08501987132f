package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// The unit of the times in /proc/PID/stat.
	clockTick = 10 * time.Millisecond
	// Servers are idle when together they use less than this fraction of a core.
	idleCores        = 0.3
	idlePollInterval = 200 * time.Millisecond
	idleTimeout      = 20 * time.Second
	pollInterval     = 5 * time.Millisecond
)

// A cluster is a set of servers on this machine. Both lists have the same order.
type cluster struct {
	addresses []string
	pids      []string
}

// parseCluster parses SETTING=ADDRESS,...@PID,...
func parseCluster(text string) (string, cluster, error) {
	setting, rest, _ := strings.Cut(text, "=")
	addresses, pids, ok := strings.Cut(rest, "@")
	if !ok {
		return "", cluster{}, errors.New("expected SETTING=ADDRESS,...@PID,...")
	}
	return setting, cluster{strings.Split(addresses, ","), strings.Split(pids, ",")}, nil
}

// procField returns the number that is the given field after `marker` in a file of a process. It
// exits if the server has, because no later figure would be valid.
func procField(pid, file, marker string, field int) int64 {
	text, err := os.ReadFile("/proc/" + pid + "/" + file)
	_, rest, _ := strings.Cut(string(text), marker)
	if fields := strings.Fields(rest); field < len(fields) {
		var number int64
		if number, err = strconv.ParseInt(fields[field], 10, 64); err == nil {
			return number
		}
	}
	fmt.Fprintf(os.Stderr, "error: cannot read '%s' of server process %s: %v\n", file, pid, err)
	os.Exit(1)
	return 0
}

// cpuTime returns the user and system time that the servers have used.
func (c cluster) cpuTime() time.Duration {
	var ticks int64
	for _, pid := range c.pids {
		ticks += procField(pid, "stat", ") ", 11) + procField(pid, "stat", ") ", 12)
	}
	return time.Duration(ticks) * clockTick
}

// anonymousKiB returns each server's resident memory without mapped files.
func (c cluster) anonymousKiB() []int64 {
	var sizes []int64
	for _, pid := range c.pids {
		sizes = append(sizes, procField(pid, "status", "RssAnon:", 0))
	}
	return sizes
}

// waitUntilIdle flushes the disk, and waits until the servers have finished their background work.
func (c cluster) waitUntilIdle() {
	unix.Sync()
	for begin := time.Now(); time.Since(begin) < idleTimeout; {
		before := c.cpuTime()
		time.Sleep(idlePollInterval)
		if (c.cpuTime() - before).Seconds() < idleCores*idlePollInterval.Seconds() {
			return
		}
	}
}

func ownCPUTime() time.Duration {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// until polls a condition until it holds, it fails, or the context ends.
func until(ctx context.Context, what string, holds func() (bool, error)) error {
	for {
		if ok, err := holds(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		case <-time.After(pollInterval):
		}
	}
}

// onSchedule calls `due` with the numbers below `count`, the nth at `begin` + n * `interval`. It uses
// a timerfd, because Go's timers are up to a millisecond late, which would count as latency.
func onSchedule(ctx context.Context, begin time.Time, interval time.Duration, count int, due func(int)) error {
	descriptor, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(descriptor), "timerfd")
	defer timer.Close()
	setting := unix.ItimerSpec{
		// A value of 0 would disarm the timer.
		Value:    unix.NsecToTimespec(max(1, time.Until(begin).Nanoseconds())),
		Interval: unix.NsecToTimespec(interval.Nanoseconds()),
	}
	if err := unix.TimerfdSettime(descriptor, 0, &setting, nil); err != nil {
		return err
	}
	var expirations [8]byte
	for next := 0; next < count && ctx.Err() == nil; {
		if _, err := timer.Read(expirations[:]); err != nil {
			return err
		}
		for end := min(count, next+int(binary.NativeEndian.Uint64(expirations[:]))); next < end; next++ {
			due(next)
		}
	}
	return ctx.Err()
}
