package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Verdict is the result of restoring a snapshot into a scratch instance.
type Verdict string

// Values of Verdict.
const (
	VerdictRunning  Verdict = "running"
	VerdictVerified Verdict = "verified"
	VerdictBad      Verdict = "bad"
	VerdictUntried  Verdict = "untried" // the verification could not run, so nothing is known about the snapshot
)

// Verification is an attempt to restore a snapshot into a scratch instance.
type Verification struct {
	Verdict Verdict       `json:"verdict"`
	Node    string        `json:"node"` // node name
	At      time.Time     `json:"at"`
	Took    time.Duration `json:"took"` // nanoseconds
	Reason  string        `json:"reason,omitempty" text:"message"`
}

// TestRestore is the verification of one snapshot by POST /v1/check.
type TestRestore struct {
	System     string `json:"system"`
	Service    string `json:"service"`
	Label      string `json:"label,omitempty" text:"label"` // as in Instance
	Generation uint64 `json:"generation"`
	Verification
	// Unverifiable is set if no node could try the restore, because the service is not deployed or uses a third-party module.
	Unverifiable bool `json:"unverifiable,omitempty"`
}

// String describes the result in one human-readable line.
func (t TestRestore) String() string {
	name := fmt.Sprintf("snapshot %d of %s", t.Generation, cmp.Or(t.Label, t.Service))
	if t.System != DefaultSystem {
		name += " in system " + t.System
	}
	switch t.Verdict {
	case VerdictVerified:
		return strings.TrimSuffix(fmt.Sprintf("%s can be restored: the test took %v; %s", name, t.Took.Round(time.Millisecond), t.Reason), "; ")
	case VerdictBad:
		return name + " cannot be restored: " + t.Reason
	default:
		return name + " is not verified: " + t.Reason
	}
}

// AddTestRestores adds test restore results to n, and updates its lists of restored snapshots and problems.
func (n *NodeCheck) AddTestRestores(all []TestRestore) {
	n.TestRestores = append(n.TestRestores, all...)
	for _, t := range all {
		switch t.Verdict {
		case VerdictVerified:
			n.Restored = append(n.Restored, t.String())
		case VerdictBad:
			n.Problems, n.Unusable = append(n.Problems, t.String()), n.Unusable+1
		case VerdictRunning, VerdictUntried:
		}
	}
}
