// An overlay adds this file to the program for the year test.

package main

import "github.com/isonomia-mesh/isonomia/internal/testkit/clock"

func init() {
	lead, err := clock.Open("/etc/clock-lead")
	if err != nil {
		return // outside of a machine
	}
	if err := lead.Follow(); err != nil {
		panic(err)
	}
}
