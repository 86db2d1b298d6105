package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
)

const (
	maxListedTests   = 15
	maxMessageLength = 300 // in characters
)

// printSummary prints the totals, and repeats the name of each failed test, which hundreds of lines of cluster logs may have buried.
func printSummary(out io.Writer, results []*testResult) {
	count := map[testAction]int{}
	skips := map[string]int{} // keyed by the reason for skipping
	var failures []*testResult
	for _, r := range results {
		switch {
		case r.test == "":
			if r.outcome == failed && !hasFailedTest(results, r.pkg) {
				failures = append(failures, r)
			}
		case isFailure(r):
			failures = append(failures, r)
		case r.outcome == skipped:
			skips[cmp.Or(r.message, "no reason was given")]++
		}
		if r.test != "" {
			count[r.outcome]++
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(skips)) {
		fmt.Fprintf(out, "%4d skipped: %.*s\n", skips[reason], maxMessageLength, reason)
	}
	for _, r := range failures {
		fmt.Fprintln(out, "FAIL", r.name())
		if r.outcome == unfinished {
			fmt.Fprintln(out, "    it was still running when its package ended")
		} else if r.message != "" {
			fmt.Fprintf(out, "    %s: %.*s\n", r.place, maxMessageLength, r.message)
		}
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", count[passed], len(failures), count[skipped])
}

func isFailure(r *testResult) bool { return r.outcome == failed || r.outcome == unfinished }

func hasFailedTest(results []*testResult, pkg string) bool {
	return slices.ContainsFunc(results, func(r *testResult) bool { return r.pkg == pkg && r.test != "" && isFailure(r) })
}

func printTimes(out io.Writer, results []*testResult) {
	tests := slices.DeleteFunc(slices.Clone(results), func(r *testResult) bool { return r.test == "" })
	printSlowestTests(out, "Slowest tests, in seconds", tests, func(r *testResult) float64 { return r.seconds })
	printSlowestTests(out, "Heaviest clusters, in seconds of processor time", tests, func(r *testResult) float64 { return r.processorSeconds })
}

func printSlowestTests(out io.Writer, title string, tests []*testResult, seconds func(*testResult) float64) {
	slices.SortStableFunc(tests, func(a, b *testResult) int { return cmp.Compare(seconds(b), seconds(a)) })
	for i, r := range tests[:min(len(tests), maxListedTests)] {
		if seconds(r) == 0 {
			return
		}
		if i == 0 {
			fmt.Fprintln(out, "===", title)
		}
		fmt.Fprintf(out, "%6.1f %s\n", seconds(r), r.name())
	}
}
