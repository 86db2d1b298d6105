package disnix

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/nix"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Kind says what a Note asks of its reader.
type Kind string

// The kinds of notes.
const (
	Changed Kind = "changed"
	LeftOut Kind = "left_out"
	ToDo    Kind = "to_do"
)

// Note is a difference between the manifest and the model.
type Note struct {
	Kind    Kind   `json:"kind"`
	Subject string `json:"subject"`
	Text    string `json:"text"`
}

// Model is a converted manifest.
type Model struct {
	Files map[string][]byte
	Notes []Note
}

// Report returns the notes for people.
func (m Model) Report() string {
	var b strings.Builder
	for _, kind := range []Kind{Changed, LeftOut, ToDo} {
		title := map[Kind]string{Changed: "Changed:\n", LeftOut: "Not carried over:\n", ToDo: "Before you deploy:\n"}[kind]
		for _, n := range m.Notes {
			if n.Kind == kind {
				fmt.Fprintf(&b, "%s  %s\n", title, words.OneLine(n.Subject+": "+n.Text))
				title = ""
			}
		}
	}
	return b.String()
}

type converter struct {
	*system
	store       nix.Store
	numbers     ids.Resources
	homes       map[string]home // by type
	notes       []Note
	noted       map[Note]bool
	secrets     map[[3]string]string // by owner, setting and value
	secretNames names
}

// Convert returns the model for a manifest. A manifest has neither commands nor ports: they come from the packages
// that the store has, and from the numbers of Dynamic Disnix.
func Convert(manifest []byte, store nix.Store, numbers ids.Resources) (Model, error) {
	root, err := parse(manifest)
	if err != nil {
		return Model{}, err
	}
	c := &converter{store: store, numbers: numbers, noted: map[Note]bool{}, secrets: map[[3]string]string{}, secretNames: names{}}
	if c.system, err = readSystem(root); err != nil {
		return Model{}, err
	}
	for was, name := range sorted(rename(c.services)) {
		c.services[was].name = c.renamed("service", was, name)
	}
	for was, name := range sorted(rename(c.targets)) {
		c.targets[was].name = c.renamed("target", was, name)
	}
	c.homes = c.findHomes()
	var services, machines []string
	pins := map[string]string{}
	for _, s := range sorted(c.services) {
		if services = append(services, c.service(s)); len(s.mappings) > 0 {
			pins[s.name] = list(nodes(s.mappings))
		}
	}
	for _, t := range sorted(c.targets) {
		machines = append(machines, c.node(t))
	}
	c.noteTheRest(root)
	return Model{Notes: c.notes, Files: map[string][]byte{
		"services.hcl":       config.Format([]byte(strings.Join(services, "\n"))),
		"infrastructure.hcl": config.Format([]byte(strings.Join(machines, "\n"))),
		"distribution.hcl": config.Format([]byte("# Disnix builds addresses into packages. Remove a pin once the service's clients use dep.NAME.\n" +
			"distribution {\n" + table("pin", pins) + "}\n")),
	}}, nil
}

func (c *converter) note(kind Kind, subject, format string, args ...any) {
	if n := (Note{kind, subject, fmt.Sprintf(format, args...)}); !c.noted[n] {
		c.noted[n], c.notes = true, append(c.notes, n)
	}
}

func (c *converter) renamed(what, was, name string) string {
	if name != ModelName(was) {
		c.note(Changed, name, "this was the %s %s in Disnix; the name %s was already in use", what, was, ModelName(was))
	} else if name != was {
		c.note(Changed, name, "this was the %s %s in Disnix", what, was)
	}
	return name
}

func (c *converter) node(t *target) string {
	properties := map[string]string{}
	for name, value := range sorted(t.properties) {
		switch {
		case isSecret(name, value):
			c.note(LeftOut, t.name, "property %s, which seems to contain a password", name)
		case name == "name" || !identifier.MatchString(name) || slices.Contains(state.FactNames(), name):
			c.note(LeftOut, t.name, "property %s: the name is reserved or not valid", name)
		default:
			properties[name] = hcltext.Quote(value)
		}
	}
	return block("node", t.name, table("properties", properties)+c.nodeContainers(t))
}

// noteTheRest names what no part of the model has taken.
func (c *converter) noteTheRest(root *element) {
	c.noteUnusedContainers()
	if len(root.child("profiles").all()) > 0 {
		c.note(LeftOut, "profiles", "the packages that a Disnix packages model installs. Add a service of type %q for each such package", types.Package)
	}
	c.note(LeftOut, "targets", "%s, which only Disnix needs", strings.Join(coordinatorOnly, ", "))
	c.note(ToDo, "targets", "name each node as in infrastructure.hcl (isonomia agent --name), or change the names in the model")
	for resource, r := range sorted(c.numbers) {
		if !isPorts(resource) || len(r.Assigned) == 0 {
			c.note(LeftOut, "ids", "the numbers that are assigned for the resource %s. Convert them with isonomia ids import", resource)
			continue
		}
		for was := range sorted(r.Assigned) {
			if c.services[was] == nil {
				c.note(LeftOut, "ids", "the port of %s, which is not in the manifest", was)
			}
		}
	}
	for _, e := range root.unread() {
		c.note(LeftOut, e.path(), "this element is a nested set, is repeated, or is unknown")
	}
}

// sorted yields a map in the order of its keys.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}
