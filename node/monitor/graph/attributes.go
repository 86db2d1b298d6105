package graph

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const portsAttribute = "ports"

// displayedServiceAttributes returns the attributes of a service that the graph shows. It omits commands, environments, setting values and URLs, because they may
// contain passwords and the catalogue gets shared.
func displayedServiceAttributes(m *config.Model, s *config.Service, scaled map[string]int) []api.GraphAttribute {
	list := []api.GraphAttribute{}
	add := func(name string, values ...string) {
		if value := strings.Join(values, ", "); value != "" {
			list = append(list, api.GraphAttribute{Name: name, Value: m.Redact(value)})
		}
	}
	add("instances", describeInstanceCount(s, scaled))
	add("per node", describeCountPerNode(s.PerNode))
	origins := mapToStrings(s.Packages, func(p config.Package) string { return describePackageOrigin(m, p) })
	switch {
	case s.HasImage():
		add("image", origins...)
	case s.Build != nil:
		add("built from", origins...)
	default:
		add("package", origins...)
	}
	add(portsAttribute, mapToStrings(s.Ports, describePort)...)
	add("runs", describeOnDemandStart(s.OnDemand))
	if s.OnDemand != nil {
		add("time zone", s.OnDemand.TimeZone)
	}
	add("health check", describeHealthCheck(m, s.Health))
	if !s.IsMirror() {
		add("state", describeDataPolicy(s.State)...)
	}
	if p := s.State; p != nil && p.Replicas > 0 && p.Strict {
		add("replicas", fmt.Sprint(p.Replicas), "strict")
	} else if p != nil && p.Replicas > 0 {
		add("replicas", fmt.Sprint(p.Replicas))
	}
	add("requires", mapToStrings(s.Requires, types.Requirement.String)...)
	add("resources", mapToStrings(state.SortedKeys(s.Needs), func(name string) string { return name + " " + quantity.Format(name, s.Needs[name]) })...)
	add("pinned to", m.Distribution.Pin[s.Name]...)
	add("constraints", strings.Join(mapToStrings(s.Constraints, func(k *config.Constraint) string { return k.Text }), "; "))
	add("distinct", s.Distinct...)
	add("apart from", mapToStrings(s.Apart, func(a config.AntiAffinity) string {
		return fmt.Sprintf("%s (by %s)", strings.Join(a.Services, ", "), cmp.Or(a.Attribute, "node"))
	})...)
	add("settings", state.SortedKeys(s.Settings)...)
	return list
}

func mapToStrings[T any](list []T, text func(T) string) []string {
	texts := make([]string, len(list))
	for i, x := range list {
		texts[i] = text(x)
	}
	return texts
}

func describeInstanceCount(s *config.Service, scaled map[string]int) string {
	if n, ok := scaled[s.Name]; ok {
		return fmt.Sprintf("%d (scaled)", n)
	}
	switch {
	case s.Type == types.Package: // a package is placed on the nodes of the services that use it
		return ""
	case s.All:
		return "one on each node"
	}
	return strconv.Itoa(s.Instances)
}

func describeCountPerNode(n int) string {
	switch n {
	case 0:
		return ""
	case config.PerCore:
		return "one for each core"
	}
	return strconv.Itoa(n)
}

// describePackageOrigin describes where a package comes from. Of a URL it shows only the host, because any other part may contain a token.
func describePackageOrigin(m *config.Model, p config.Package) string {
	text := p.Location
	if strings.Contains(text, "://") {
		text = "a download"
		if u, err := url.Parse(m.Redact(p.Location)); err == nil && u.Host != "" {
			text += " from " + u.Host
		}
	}
	if p.System != "" {
		text += " (" + p.System + ")"
	}
	return text
}

func describePort(p *config.Port) string {
	how := string(p.Assign)
	if p.Assign == state.PortFixed {
		how = strconv.Itoa(p.Number)
	}
	if p.Protocol != "" {
		how += ", " + p.Protocol
	}
	if p.Expose != "" && p.Protocol != config.ProtocolUnix {
		how += ", " + p.Expose
	}
	return p.Name + " (" + how + ")"
}

func describeOnDemandStart(d *config.OnDemand) string {
	switch {
	case d == nil:
		return ""
	case d.Schedule != "":
		return "on the schedule " + d.Schedule
	case d.Every > 0:
		return "every " + quantity.Duration(d.Every)
	}
	return "on demand, until idle for " + quantity.Duration(d.Idle)
}

func describeHealthCheck(m *config.Model, h *config.Health) string {
	switch {
	case h == nil:
		return ""
	case h.HTTP != "":
		path, _, _ := strings.Cut(m.Redact(h.HTTP), "?") // redact before cutting, because a mere part of a sensitive value would not be recognised later
		return "GET " + path
	case h.TCP:
		return "TCP"
	case h.Command == nil:
		return "the image's"
	}
	return "a command"
}

func describeDataPolicy(p *state.StatePolicy) []string {
	if p == nil || !p.Managed {
		return nil
	}
	texts := []string{"managed"}
	if p.Mirror {
		texts = append(texts, "mirrored")
	}
	if p.Copies > 1 {
		texts = append(texts, fmt.Sprintf("%d copies", p.Copies))
	}
	if p.Every > 0 {
		texts = append(texts, "a snapshot every "+quantity.Duration(p.Every))
	}
	if p.Drill > 0 {
		texts = append(texts, "a drill every "+quantity.Duration(p.Drill))
	}
	if p.NotOffsite {
		texts = append(texts, "not in backups")
	}
	return texts
}
