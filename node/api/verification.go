package api

import (
	"fmt"
	"strings"
	"time"
)

// Verdict is the result of restoring a snapshot into a scratch instance.
type Verdict string

// Verdicts.
const (
	VerdictRunning  Verdict = "running"
	VerdictVerified Verdict = "verified"
	VerdictBad      Verdict = "bad"
	VerdictUntried  Verdict = "untried" // nothing is known about the snapshot
)

// Verification is an attempt to restore a snapshot into a scratch instance.
type Verification struct {
	Verdict Verdict       `json:"verdict"`
	Node    string        `json:"node"` // name
	At      time.Time     `json:"at"`
	Took    time.Duration `json:"took"` // nanoseconds
	Reason  string        `json:"reason,omitempty"`
}

// TestRestore is the verification of one snapshot by POST /v1/check.
type TestRestore struct {
	System     string `json:"system"`
	Service    string `json:"service"`
	Generation uint64 `json:"generation"`
	Verification
	// Unverifiable says that no node could try: the service is not deployed, or has somebody else's module.
	Unverifiable bool `json:"unverifiable,omitempty"`
}

// String returns the result as a line for people.
func (t TestRestore) String() string {
	name := fmt.Sprintf("snapshot %d of %s", t.Generation, t.Service)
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

// AddTestRestores enters results in all fields that tell of them.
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
