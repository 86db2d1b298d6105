package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func snapshotVerificationCell(s api.Snapshot, p painter) cell {
	switch v := s.Verification; {
	case v.Verdict == api.VerdictVerified:
		return cell{fmt.Sprintf("in %.1fs", max(v.Took, 100*time.Millisecond).Seconds()), p.green}
	case v.Verdict == api.VerdictBad:
		return cell{"BAD", p.red}
	case s.Proven != nil:
		return plain("earlier")
	case v.Verdict == "":
		return cell{"-", p.dim}
	default:
		return cell{string(v.Verdict), p.yellow}
	}
}

// testRestoreNotes explains why each service's newest test restore failed, or what it omitted. list must be sorted newest first.
func testRestoreNotes(list []api.Snapshot) string {
	var notes strings.Builder
	told := map[string]bool{}
	for _, s := range list {
		if v := s.Verification; v.Reason != "" && !told[s.Service] {
			fmt.Fprintf(&notes, "\n%s\n", oneLine(api.TestRestore{System: s.System, Service: s.Service, Generation: s.Generation, Verification: v}.String()))
		}
		told[s.Service] = told[s.Service] || s.Verification.Reason != "" || s.Proven != nil
	}
	return notes.String()
}

type testRestoreCounts struct{ verified, bad, untried, unverifiable int }

func countTestRestores(nodes []api.NodeCheck) (t testRestoreCounts) {
	for _, n := range nodes {
		t.bad += n.Unusable
		t.verified += len(n.Restored)
		for _, r := range n.TestRestores {
			if r.Unverifiable {
				t.unverifiable++
			} else if r.Verdict == api.VerdictUntried {
				t.untried++
			}
		}
	}
	return t
}

func (t testRestoreCounts) String() string {
	return fmt.Sprintf("%s verified, %d bad, %d could not be tried.", count(t.verified, "snapshot"), t.bad, t.untried+t.unverifiable)
}
