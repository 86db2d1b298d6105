package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const commitRuleHeaderFormat = "# epoch %d, index %d\n"

// commitRuleLocks has one lock per data directory, held while its commit rule (which replicas commits wait for) is compared and written.
var commitRuleLocks locks.ByName

// StandbyNames converts the rule of which replicas commits wait for to synchronous_standby_names. A standby's application_name is its node ID.
func StandbyNames(rule state.CommitRule) string {
	if rule.Blocked {
		return pglocal.NoStandby
	}
	if len(rule.Nodes) == 0 {
		return ""
	}
	names := make([]string, len(rule.Nodes))
	for i, node := range rule.Nodes {
		names[i] = `"` + strings.ReplaceAll(node, `"`, `""`) + `"`
	}
	return fmt.Sprintf("FIRST %d (%s)", len(names), strings.Join(names, ", "))
}

func syncStandbyConfigLine(rule state.CommitRule) string {
	return Settings{"synchronous_standby_names": StandbyNames(rule)}.String()
}

// WriteCommitRule durably stores which replicas commits wait for, unless the stored rule is newer. It reports whether the server needs a Reload.
func (l Layout) WriteCommitRule(rule state.CommitRule) (changed bool, err error) {
	defer commitRuleLocks.Lock(string(l))()
	var stored state.CommitRule
	text, err := os.ReadFile(l.Conf(commitRuleFile))
	if err == nil {
		_, err = fmt.Sscanf(string(text), commitRuleHeaderFormat, &stored.Epoch, &stored.Index)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read the settings for synchronous commits in %s: %w", l.Conf(commitRuleFile), err)
	}
	if rule.OlderThan(stored) {
		return false, nil
	}
	return !strings.HasSuffix(string(text), syncStandbyConfigLine(rule)), l.WriteConf(commitRuleFile, fmt.Sprintf(commitRuleHeaderFormat, rule.Epoch, rule.Index)+syncStandbyConfigLine(rule))
}

// blockCommitsIfNoRule makes all commits wait if no rule yet says which replicas they must wait for, so that the server acknowledges none.
func (l Layout) blockCommitsIfNoRule() error {
	defer commitRuleLocks.Lock(string(l))()
	if _, err := os.Stat(l.Conf(commitRuleFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.WriteConf(commitRuleFile, fmt.Sprintf(commitRuleHeaderFormat, 0, 0)+syncStandbyConfigLine(state.CommitRule{Blocked: true}))
}

// Reload asks the running server to read its configuration again, without waiting until it has.
func (l Layout) Reload(ctx context.Context) error {
	_, err := l.Ask(ctx, "SELECT pg_reload_conf()")
	return err
}
