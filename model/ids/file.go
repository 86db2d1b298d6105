package ids

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// MaxFile bounds a file, in bytes.
const MaxFile = 4 << 20

// Assignments are the numbers of services, as dydisnix-id-assign keeps them in ids.nix.
type Assignments struct {
	IDs    map[string]map[string]int `json:"ids"`                      // by resource and service
	Last   map[string]int            `json:"lastAssignments"`          // by resource: the last number given out in the whole network
	LastOn map[string]map[string]int `json:"lastAssignmentsPerTarget"` // by node and resource
}

// Nix returns the text of ids.nix.
func (a Assignments) Nix() string {
	numbers := func(m map[string]int, indent string) string {
		return nixSet(m, indent, func(n int, _ string) string { return fmt.Sprint(n) })
	}
	return fmt.Sprintf("{\n  ids = %s;\n  lastAssignments = %s;\n  lastAssignmentsPerTarget = %s;\n}\n",
		nixSet(a.IDs, "  ", numbers), numbers(a.Last, "  "), nixSet(a.LastOn, "  ", numbers))
}

func nixSet[V any](m map[string]V, indent string, value func(V, string) string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s  %q = %s;\n", indent, name, value(m[name], indent+"  "))
	}
	return "{\n" + b.String() + indent + "}"
}

// Resource is what the files say about one kind of id, in the terms of a model's ids block.
type Resource struct {
	Shared, Private Range
	Nodes           map[string]Range
	Assigned        map[string]int // by service
	Last            int            // of the shared range; 0 = none
	LastOn          map[string]int // of the private range, by node
}

// Resources maps the name of a resource to its Resource.
type Resources map[string]*Resource

func (all Resources) of(name string) *Resource {
	if all[name] == nil {
		all[name] = &Resource{Nodes: map[string]Range{}, Assigned: map[string]int{}, LastOn: map[string]int{}}
	}
	return all[name]
}

// Read adds what a file of Dynamic Disnix has: ids.nix, idresources.nix, or the ports.nix of its releases before 0.10. The text is Nix with plain values,
// or the same as JSON.
func (all Resources) Read(text []byte) (err error) {
	if len(text) > MaxFile {
		return fmt.Errorf("the file is larger than %d MiB", MaxFile>>20)
	}
	if text = bytes.TrimPrefix(text, []byte("\ufeff")); !json.Valid(text) {
		written := text
		if text, err = nixToJSON(string(text)); err != nil {
			return cmp.Or(jsonFault(written), err)
		}
	}
	var top map[string]json.RawMessage
	switch err = json.Unmarshal(text, &top); {
	case err != nil:
	case top["portConfiguration"] != nil:
		err = all.readPorts(text)
	case top["ids"] != nil:
		err = all.readAssignments(text)
	default:
		err = all.readRanges(text)
	}
	if wrong := new(json.UnmarshalTypeError); errors.As(err, &wrong) {
		return fmt.Errorf("this is not a Disnix file of ids or id ranges: it contains an unexpected %s", wrong.Value)
	}
	return err
}

// jsonMember begins a member of an object in JSON, and nothing in Nix.
var jsonMember = regexp.MustCompile(`\{\s*"[^"]*"\s*:`)

// jsonFault returns the syntax error of a text that is meant as JSON, or nil.
func jsonFault(text []byte) error {
	wrong, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(any)))
	if !ok || !jsonMember.Match(text) {
		return nil
	}
	return fmt.Errorf("line %d: invalid JSON: %w", 1+bytes.Count(text[:max(wrong.Offset-1, 0)], []byte("\n")), wrong)
}

func (all Resources) readAssignments(text []byte) error {
	var a Assignments
	if err := json.Unmarshal(text, &a); err != nil {
		return err
	}
	for name, numbers := range a.IDs {
		maps.Copy(all.of(name).Assigned, numbers)
	}
	for name, n := range a.Last {
		all.of(name).Last = n
	}
	for node, last := range a.LastOn {
		for name, n := range last {
			all.of(name).LastOn[node] = n
		}
	}
	return nil
}

func (all Resources) readRanges(text []byte) error {
	var ranges map[string]struct {
		Span
		Scope string
	}
	if err := json.Unmarshal(text, &ranges); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(ranges)) {
		switch r := ranges[name]; {
		case r.Min < 1 || r.Max < r.Min:
			return fmt.Errorf("resource %q needs a min of at least 1, and a max that is not below min", name)
		case r.Scope == "machine":
			all.of(name).Private = Range{r.Span}
		case r.Scope == "global" || r.Scope == "":
			all.of(name).Shared = Range{r.Span}
		default:
			return fmt.Errorf(`resource %q has the scope %q, not "global" or "machine"`, name, r.Scope)
		}
	}
	return nil
}

func (all Resources) readPorts(text []byte) error {
	type config struct{ MinPort, MaxPort, LastPort int }
	var f struct {
		Ports             map[string]int
		PortConfiguration struct {
			GlobalConfig  *config
			TargetConfigs map[string]config
		}
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return err
	}
	r := all.of("ports")
	maps.Copy(r.Assigned, f.Ports)
	if c := f.PortConfiguration.GlobalConfig; c != nil {
		r.Shared, r.Last = Range{{c.MinPort, c.MaxPort}}, c.LastPort
	}
	for node, c := range f.PortConfiguration.TargetConfigs {
		if r.Nodes[node] = (Range{{c.MinPort, c.MaxPort}}); c.LastPort > 0 {
			r.LastOn[node] = c.LastPort
		}
	}
	return nil
}

// Tokens of the part of Nix that these files use.
var (
	nixBlank  = regexp.MustCompile(`^(\s|#.*|(?s:/\*.*?\*/))*`)
	nixName   = regexp.MustCompile(`^([A-Za-z_][\w'-]*|"[^"\\$]*")`)
	nixString = regexp.MustCompile(`^"[^"\\$]*"`)
	nixNumber = regexp.MustCompile(`^(0|[1-9][0-9]{0,9})`)
)

const (
	maxDepth = 8  // of sets inside each other
	maxNamed = 16 // resources that may be an alias of another; each alias is a copy
)

// nix reads attribute sets of numbers and strings.
type nix struct{ rest string }

func nixToJSON(text string) ([]byte, error) {
	p := &nix{text}
	p.skip(0)
	v, ok := p.value(0)
	if !ok || p.rest != "" {
		return nil, fmt.Errorf("line %d: only plain numbers, strings and { NAME = VALUE; } are supported, not %.20q; convert the file with nix-instantiate --eval --strict --json",
			1+strings.Count(text[:len(text)-len(p.rest)], "\n"), p.rest)
	}
	return json.Marshal(v)
}

// skip passes n bytes, and the blanks and comments behind them.
func (p *nix) skip(n int) { p.rest = p.rest[n+len(nixBlank.FindString(p.rest[n:])):] }

func (p *nix) token(re *regexp.Regexp) string {
	text := re.FindString(p.rest)
	p.skip(len(text))
	return text
}

func (p *nix) take(sign string) bool {
	ok := strings.HasPrefix(p.rest, sign)
	if ok {
		p.skip(len(sign))
	}
	return ok
}

func (p *nix) value(depth int) (any, bool) {
	if n := p.token(nixNumber); n != "" {
		return json.Number(n), true
	}
	if s := p.token(nixString); s != "" {
		return strings.Trim(s, `"`), true
	}
	if p.take("rec"); depth == maxDepth || !p.take("{") {
		return nil, false
	}
	set := map[string]any{}
	for !p.take("}") {
		name := strings.Trim(p.token(nixName), `"`)
		if name == "" || !p.take("=") {
			return nil, false
		}
		v, ok := set[nixName.FindString(p.rest)] // as in gids = uids;
		if ok = ok && depth == 0 && len(set) < maxNamed; ok {
			p.token(nixName)
		} else {
			v, ok = p.value(depth + 1)
		}
		if !ok || !p.take(";") {
			return nil, false
		}
		set[name] = v
	}
	return set, true
}
