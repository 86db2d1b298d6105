package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const ruleHeader = "# epoch %d, index %d\n"

// ruling is held, by layout, while a commit rule is compared and written.
var ruling locks.ByName

// StandbyNames returns a rule as the value of synchronous_standby_names. A standby's application_name is the id of its node.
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

func ruleLine(rule state.CommitRule) string {
	return Settings{"synchronous_standby_names": StandbyNames(rule)}.String()
}

// WriteCommitRule durably stores a rule, unless the stored one is newer. It reports whether a running server needs a Reload.
func (l Layout) WriteCommitRule(rule state.CommitRule) (changed bool, err error) {
	defer ruling.Lock(string(l))()
	var stored state.CommitRule
	text, err := os.ReadFile(l.Conf(commitsFile))
	if err == nil {
		_, err = fmt.Sscanf(string(text), ruleHeader, &stored.Epoch, &stored.Index)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read the settings for synchronous commits in %s: %w", l.Conf(commitsFile), err)
	}
	if rule.OlderThan(stored) {
		return false, nil
	}
	return !strings.HasSuffix(string(text), ruleLine(rule)), l.WriteConf(commitsFile, fmt.Sprintf(ruleHeader, rule.Epoch, rule.Index)+ruleLine(rule))
}

// blockUnlessRuled keeps a server that was never given a rule from acknowledging commits.
func (l Layout) blockUnlessRuled() error {
	defer ruling.Lock(string(l))()
	if _, err := os.Stat(l.Conf(commitsFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.WriteConf(commitsFile, fmt.Sprintf(ruleHeader, 0, 0)+ruleLine(state.CommitRule{Blocked: true}))
}

// Reload has the running server read its configuration again. It does not wait for that.
func (l Layout) Reload(ctx context.Context) error {
	_, err := l.Ask(ctx, "SELECT pg_reload_conf()")
	return err
}
