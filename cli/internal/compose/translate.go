package compose

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ModelFile is the name of the model in the cluster.
const ModelFile = api.ComposeModelFile

// Model is a translated project. If Diagnostics has an error, nothing else is valid.
type Model struct {
	Diagnostics config.Diagnostics // with positions in the project's Source
	Source      state.Source       // has ModelFile
	Config      *config.Model
	Secrets     map[string]string        // the values to set, by name
	KeepImages  map[string]time.Duration // as in client.Model
	Data        map[string]Data          // by the service of a volume
	Anonymous   []string                 // the volumes that have no name, as "PATH of SERVICE"
	// KeptPackages is as in client.Model.KeepPackages.
	KeptPackages map[string]map[string]string
	// KeptBuilds names the services that keep their image only because of Project.KeepsBuilds.
	KeptBuilds []string
	// Selected names the containers that the model takes from the files, if it leaves others as they are or leaves them out.
	Selected []string

	// These are by the Location of a package.
	Builds  map[string]*Build
	Outside map[string]string // the paths of those outside the project's directory

	skips   map[string]func(rel string, isDir bool) bool // by directory
	omitted []string                                     // what to write into ignore files to the same effect
	project *Project
	origins []place // of each line

	usesLabels bool // Traefik's labels have added to the ingress
	isParsed   bool // the model of the whole project is valid

	directories map[string]*directory // the writable ones of the project, by the service of their volume

	// These are for Stored.
	paths       map[string]seenPath
	builtTags   map[string]string
	secretNames map[password]string
	unapplied   []string
	warnings    []string
	tracked     *trackedFiles // nil unless FindEdits was called
}

// translator writes one Model.
type translator struct {
	*Model
	report
	variables *variables
	text      strings.Builder
	services  []*service
	byName    map[string]*service // by the name in the Compose file
	stores    map[string]*store   // by the name in the model
	writable  []string            // the project's directories that a service may write to, sorted
	hosts     map[string]string   // the owners of names in the model and of aliases
	defaults  settings            // of x-isonomia

	labelsError string            // why Traefik's labels gave an invalid model at the first try
	volumeNames map[string]string // by the volume's label
}

// Translate makes the model. images has what is known of the services' images, by their names in the model.
func (p *Project) Translate(images map[string]image.Config) *Model {
	m := p.translate(images, "")
	if !m.usesLabels || m.isParsed {
		return m
	}
	// Docker runs a project whose labels Traefik refuses, so a mistake in the labels only keeps them from being applied.
	if without := p.translate(images, m.firstError()); without.isParsed {
		return without
	}
	return m
}

func (p *Project) translate(images map[string]image.Config, labelsError string) *Model {
	m := &Model{project: p, Secrets: map[string]string{}, Data: map[string]Data{}, KeepImages: map[string]time.Duration{},
		Builds: map[string]*Build{}, Outside: map[string]string{}, skips: map[string]func(string, bool) bool{},
		KeptPackages: map[string]map[string]string{}, paths: map[string]seenPath{}, builtTags: map[string]string{}, secretNames: map[password]string{}}
	t := &translator{Model: m, report: report{p.docs, slices.Clone(p.diagnostics), slices.Clone(p.advice)}, variables: p.variables,
		byName: map[string]*service{}, stores: map[string]*store{}, hosts: map[string]string{}, labelsError: labelsError}
	if p.spec != nil {
		t.write(images)
	}
	if !t.diagnostics.HasErrors() {
		t.parse()
	}
	if m.isParsed = !t.diagnostics.HasErrors(); m.isParsed {
		t.checkMirror()
	}
	if !t.diagnostics.HasErrors() {
		t.applySelection()
	}
	for _, d := range t.diagnostics {
		d.Summary, d.Hint = p.variables.named(d.Summary), p.variables.named(d.Hint)
		m.Diagnostics = append(m.Diagnostics, d)
	}
	for _, summary := range t.report.advice {
		m.warnings = append(m.warnings, warningID(p.variables.named(summary)))
	}
	slices.SortFunc(m.Diagnostics, func(a, b config.Diagnostic) int {
		return cmp.Or(cmp.Compare(a.Subject.File, b.Subject.File), a.Subject.Line-b.Subject.Line, cmp.Compare(a.Summary, b.Summary))
	})
	return m
}

func (t *translator) write(images map[string]image.Config) {
	spec := t.project.spec
	t.defaults = t.extension(nil, spec.Extensions, "copies", "mirror", "mirror_free", "strict", "backups", "secrets", "plain", "shared_paths", "path_owners", keyTraefikLabels)
	for _, name := range state.SortedKeys(spec.Services) {
		t.addService(new(spec.Services[name]), images)
	}
	t.backups(t.defaults) // checks its keys, even if there is no state
	t.findWritable()
	t.nameVolumes()
	for _, s := range t.services { // first, because one may need a port of another
		if !s.isJob {
			t.readEntries(s)
		}
	}
	t.readTraefikRoutes()
	if !t.project.FirstTranslation {
		t.line(nil, api.TranslationMark)
	}
	if t.project.SecondCopy {
		t.line(nil, api.SecondCopyMark)
	}
	if !t.project.IgnoresTraefik {
		t.line(nil, traefikMark)
	}
	t.set(place{"name"}, "system", modelName(t.plain(place{"name"}, spec.Name)))
	for _, s := range t.services {
		t.service(s)
	}
	for _, name := range state.SortedKeys(t.stores) {
		t.store(t.stores[name])
	}
	t.ingresses()
	t.findDirectories()
	t.keepDeployedOrder()
}

// takesEffect reports whether the model gets something that the first translation left out. If not, it warns.
func (t *translator) takesEffect(at place, format string, args ...any) bool {
	if t.project.FirstTranslation {
		t.warn(at, "To get the current behaviour, upgrade all nodes, and then plan and deploy with --retranslate.", "as under the earlier release that first deployed this project, "+format, args...)
	}
	return !t.project.FirstTranslation
}

// parse checks the model as a node will.
func (t *translator) parse() {
	t.Source = state.Source{Files: map[string][]byte{ModelFile: syntax.Format([]byte(t.text.String()))}}
	t.Source.Labels = t.labels()
	parsed, diags := config.ParseKnown(t.Source)
	for _, d := range diags {
		d.Subject = t.origin(d.Subject.Line)
		d.Summary = inYAML(d.Summary)
		d.Hint = inYAML(d.Hint)
		for i, related := range d.Related {
			d.Related[i] = t.origin(related.Line)
			d.Related[i].Note = related.Note
		}
		t.diagnostics = append(t.diagnostics, d)
	}
	t.Config = parsed
}

// Text returns the model, after a comment with what a deploy of the Compose file would do besides.
func (m *Model) Text() string {
	steps := []string{"add state {} to each service for which the plan warns about the volumes of its image"}
	for _, name := range state.SortedKeys(m.Secrets) {
		steps = append(steps, fmt.Sprintf("isonomia secret set --system %s %s", m.Config.System, name))
	}
	for _, archive := range state.SortedKeys(m.Builds) {
		steps = append(steps, fmt.Sprintf("build the image, then: docker save -o %s %q", archive, m.Builds[archive].Tag))
	}
	for _, location := range state.SortedKeys(m.Outside) {
		steps = append(steps, fmt.Sprintf("copy %q to %q", m.Outside[location], location))
	}
	steps = append(steps, m.omitted...)
	return "# To deploy this model instead of the Compose file, save it beside the Compose file, and:\n# - " + strings.Join(steps, "\n# - ") + "\n\n" + string(m.Source.Files[ModelFile])
}

var notInName = pattern(`[^a-z0-9]`)

// modelName returns a name that a model allows. It depends on nothing else, because data are found by it.
func modelName(name string) string {
	out := strings.Trim(notInName().ReplaceAllString(strings.ToLower(name), "-"), "-")
	if out == "" || len(out) > state.MaxNameLength {
		return withHash(out, name)
	}
	return out
}

// ServiceName returns the name that a service of a Compose file has in the cluster.
func ServiceName(written string) string { return modelName(written) }

// SystemName returns the system of a project with the given name.
func SystemName(project string) string {
	return modelName(cmp.Or(loader.NormalizeProjectName(project), "default"))
}

func withHash(name, of string) string {
	suffix := fmt.Sprintf("-%.4x", sha256.Sum256([]byte(of)))
	return strings.TrimPrefix(name[:min(len(name), state.MaxNameLength-len(suffix))]+suffix, "-")
}

// reserve takes the name of a service of the model.
func (t *translator) reserve(at place, name, owner string) {
	if other := t.hosts[name]; other != "" && other != owner {
		t.fail(at, "Rename one of the two, so that their names differ.", "%s and %s would both be called %q", other, owner, name)
		return
	}
	t.hosts[name] = owner
}

// expression is HCL, not text.
type expression string

func (t *translator) line(at place, text string) {
	t.text.WriteString(text + "\n")
	t.origins = append(t.origins, at)
}

// block writes a block. An empty label is none.
func (t *translator) block(at place, kind, label string, body func()) {
	if kind == "service" || kind == "ingress" {
		t.line(at, "")
	}
	if label != "" {
		kind += " " + t.value(at, label)
	}
	t.line(at, kind+" {")
	body()
	t.line(at, "}")
}

func (t *translator) set(at place, name string, value any) {
	t.line(at, name+" = "+t.value(at, value))
}

// optional is set, unless the value is zero or empty.
func (t *translator) optional(at place, name string, value any) {
	if text := t.value(at, value); !slices.Contains([]string{`""`, `"0s"`, "0", "false", "[]", "{}", "null"}, text) {
		t.set(at, name, expression(text))
	}
}

// setMap writes a map with a line for each entry, unless it is empty.
func setMap[V any](t *translator, at place, name string, entries map[string]V) {
	if len(entries) > 0 {
		t.block(at, name+" =", "", func() {
			for _, key := range state.SortedKeys(entries) {
				t.set(at.in(key), t.key(at, key), entries[key])
			}
		})
	}
}

var bareKey = pattern(`^[A-Z][A-Z0-9_]*$`) // no keyword looks like this

func (t *translator) key(at place, key string) string {
	if bareKey().MatchString(key) {
		return key
	}
	return t.value(at, key)
}

func (t *translator) value(at place, value any) string {
	var parts []string
	switch v := value.(type) {
	case nil:
		return "null"
	case expression, bool, int, int64, uint32, uint64, float32, float64:
		return fmt.Sprint(v)
	case map[string]any:
		for _, key := range state.SortedKeys(v) {
			parts = append(parts, t.key(at, key)+" = "+t.value(at, v[key]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []string:
		for _, item := range v {
			parts = append(parts, t.value(at, item))
		}
	case []any:
		for _, item := range v {
			parts = append(parts, t.value(at, item))
		}
	default:
		return hcltext.Quote(t.plain(at, fmt.Sprint(v)))
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

// plain refuses a password in a text that everybody can read.
func (t *translator) plain(at place, text string) string {
	if token := t.variables.token.FindString(text); token != "" {
		name := t.variables.lookUp(token).name
		t.fail(at, fmt.Sprintf("If the value is not a password, write %s: {plain: [%s]} at the top of the Compose file.", extensionKey, name),
			"%s looks like a password, and cannot be kept secret in this setting", name)
	}
	return text
}

// withSecrets returns a string whose passwords are secrets.
func (t *translator) withSecrets(at place, text string) expression {
	tokens, between := t.variables.token.FindAllString(text, -1), t.variables.token.Split(text, -1)
	if len(tokens) == 1 && tokens[0] == text {
		return expression(t.secret(at, text))
	}
	var out strings.Builder
	for i, part := range between {
		if out.WriteString(hcltext.Escape(part)); i < len(tokens) {
			out.WriteString("${" + t.secret(at, tokens[i]) + "}")
		}
	}
	return expression(`"` + out.String() + `"`)
}

// secret notes a password among the secrets to set, and returns the reference to it.
func (t *translator) secret(at place, token string) string {
	pw := t.variables.lookUp(token)
	if pw.value == "" {
		return "secret." + secretName(pw.name)
	}
	if len(pw.value) > state.MaxSecret {
		t.fail(at, "Mount the value as a file instead.", "%s is larger than the %d KiB that a secret may have", pw.name, state.MaxSecret>>10)
	}
	first := secretName(strings.TrimPrefix(pw.scope+"-"+pw.name, "-"))
	name := first
	for n := 2; t.isExternalSecret(name) || t.Secrets[name] != "" && t.Secrets[name] != pw.value; n++ {
		name = fmt.Sprintf("%s-%d", first, n)
	}
	t.Secrets[name] = pw.value
	t.secretNames[pw] = name
	return "secret." + name
}

func (t *translator) isExternalSecret(name string) bool {
	for _, s := range t.project.spec.Secrets {
		if bool(s.External) && secretName(s.Name) == name {
			return true
		}
	}
	return false
}
