package doctor

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Bundle is a support report that is safe to share outside the cluster. Fields are copied into it one by one, so that a new API field stays out. Text
// that may quote a model, a service or a remote server is reduced to known error phrases.
type Bundle struct {
	Report    Report       `json:"report"`
	Agent     *api.Version `json:"agent,omitempty"`
	Config    *Settings    `json:"config,omitempty"`
	Members   []api.Member `json:"members,omitempty"`
	Systems   []api.Status `json:"systems,omitempty"`
	Events    []api.Event  `json:"events,omitempty"`
	AgentLog  []LogRecord  `json:"agent_log,omitempty"`
	KeeperLog []LogRecord  `json:"keeper_log,omitempty"`
	ProxyLog  []LogRecord  `json:"proxy_log,omitempty"` // empty if the proxy process has never run
	Missing   []string     `json:"missing,omitempty"`   // the parts that could not be read
}

// History holds the events and logs that a support Bundle includes in addition to the test results (Observed).
type History struct {
	Events                        []api.Event
	AgentLog, KeeperLog, ProxyLog string
}

// MaxRecords bounds the events of a bundle, and the lines of each log.
const MaxRecords = 2000

// These lists name the problem codes, event kinds and node attributes that describe only nodes, so a support Bundle includes them unredacted.
var (
	shareableProblemCodes = []string{"no_quorum", "quorum_at_risk", "single_voter", "node_down", "node_unreachable", "node_away", "node_sick",
		"clock_offset", "recovery_key_unconfirmed", "recovery_key_replaced"}
	publicEvents     = []string{"join", "leader", "down", "up", "fenced", "sick", "well", "keeper", "offline", "left", "copy", "upgraded"}
	publicAttributes = []string{"os", "arch", "cores", "memory", "disk", "disk_free", "modules", "servers", "server_versions", "limits", "root", "images", "zone"}
)

// NewBundle builds a Bundle, and redacts everything that may be private. It does no I/O.
func NewBundle(o Observed, h History) Bundle {
	o.Cluster.Overview.Problems = mapSlice(o.Cluster.Overview.Problems, redactProblem)
	b := Bundle{Report: Judge(o), Members: mapSlice(o.Cluster.Members, redactMember), Systems: mapSlice(o.Cluster.Overview.Systems, redactStatus),
		Events: mapSlice(newestRecords(h.Events), redactEvent), AgentLog: parseAndRedactLog(h.AgentLog), KeeperLog: parseAndRedactLog(h.KeeperLog), ProxyLog: parseAndRedactLog(h.ProxyLog)}
	for i, f := range b.Report.Findings {
		if f.Status == Failure && (f.Code == CodeConfig || f.Code == CodeIdentity) { // redact the message, because a parser's error may quote the file
			b.Report.Findings[i].Message = redact(f.Message)
		}
	}
	if v := o.Cluster.Version; o.Cluster.Err == nil {
		b.Agent = &api.Version{Version: v.Version, Go: v.Go, Node: v.Node, ID: v.ID}
	}
	if o.Node != nil && o.Node.ConfigErr == nil {
		b.Config = &o.Node.Settings
	}
	for part, has := range map[string]bool{"config": b.Config != nil, "members": b.Members != nil, "systems": cmp.Or(o.Cluster.Err, o.Cluster.QueryErr) == nil,
		"events": b.Events != nil, "agent_log": b.AgentLog != nil, "keeper_log": b.KeeperLog != nil} {
		if !has {
			b.Missing = append(b.Missing, part)
		}
	}
	slices.Sort(b.Missing)
	return b
}

func mapSlice[T any](list []T, public func(T) T) (out []T) {
	for _, v := range list {
		out = append(out, public(v))
	}
	return out
}

func newestRecords[T any](list []T) []T { return list[max(0, len(list)-MaxRecords):] }

func redactProblem(p api.Problem) api.Problem {
	if !slices.Contains(shareableProblemCodes, p.Code) {
		p.Message, p.Hint = strings.TrimSpace(p.Service+" "+redact(p.Message)), ""
	}
	return p
}

func redactMember(m api.Member) api.Member {
	attributes := maps.Clone(m.Attributes)
	maps.DeleteFunc(attributes, func(name, _ string) bool { return !slices.Contains(publicAttributes, name) })
	return api.Member{ID: m.ID, Name: m.Name, Address: m.Address, Via: m.Via, Status: m.Status, Role: m.Role, Zone: m.Zone, Attributes: attributes,
		Version: m.Version, Note: redact(m.Note), Relays: m.Relays, Sick: m.Sick, RTT: m.RTT, ClockOffset: m.ClockOffset}
}

func redactStatus(s api.Status) api.Status {
	return api.Status{Cluster: s.Cluster, Leader: s.Leader, System: s.System, Generation: s.Generation, Settled: s.Settled, Outcome: s.Outcome,
		Why: redact(s.Why), Index: s.Index, Stale: s.Stale, Instances: mapSlice(s.Instances, redactInstance)}
}

func redactInstance(i api.Instance) api.Instance {
	return api.Instance{System: i.System, Service: i.Service, Node: i.Node, Address: i.Address, Container: i.Container, Phase: i.Phase, Reason: redact(i.Reason),
		Generation: i.Generation, Ports: i.Ports, PID: i.PID, Health: i.Health, Since: i.Since, Row: i.Row, Obsolete: i.Obsolete, Managed: i.Managed,
		Attempts: i.Attempts, Restarts: i.Restarts}
}

func redactEvent(e api.Event) api.Event {
	if !slices.Contains(publicEvents, e.Kind) || e.System != "" {
		e.Message = redact(e.Message)
	}
	return api.Event{At: e.At, Node: e.Node, Kind: e.Kind, System: e.System, Service: e.Service, Message: e.Message}
}

// knownErrorPhrases matches the kernel's error messages and other fixed phrases, which contain no private data and so survive redaction.
var knownErrorPhrases = sync.OnceValue(func() *regexp.Regexp {
	const lastErrno = 133
	phrases := []string{`exit(ed with)? (status|code) \d{1,3}`, `SIG(KILL|TERM|SEGV|ABRT|BUS)`, "deadline exceeded", "context canceled", "timeout", "no answer",
		"no leader", "no quorum", "no such host", "out of memory", "health check", "certificate", "unreachable", "damaged", "panic", "EOF"}
	for errno := syscall.Errno(1); errno <= lastErrno; errno++ {
		phrases = append(phrases, regexp.QuoteMeta(errno.Error()))
	}
	return regexp.MustCompile(`\b(` + strings.Join(phrases, "|") + `)\b`)
})

// redact reduces text to the known error phrases in it.
func redact(text string) string {
	const maxCauses = 4
	if text == "" {
		return ""
	}
	return "[" + strings.Join(append([]string{"withheld"}, knownErrorPhrases().FindAllString(text, maxCauses)...), "; ") + "]"
}
