package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// ModelFile is the file name under which the cluster stores the generated HCL model.
const ModelFile = api.ComposeModelFile

// Model is the result of translating a Compose project. If Diagnostics has an error, no other field is valid.
type Model struct {
	Diagnostics config.Diagnostics // errors and warnings, with positions in the YAML files of Project.Source
	Source      state.Source       // the generated HCL, in the file ModelFile
	Config      *config.Model
	Secrets     map[string]string        // the secrets to set in the cluster, by name
	KeepImages  map[string]time.Duration // how long each service keeps its deployed image; see client.Model
	Data        map[string]Data          // where existing data may be found, by the volume's service name
	// KeptPackages lists the deployed packages that services reuse, in the format of client.Model.KeepPackages.
	KeptPackages map[string]map[string]string
	// KeptBuilds names the services that keep their image only because of Project.KeepsBuilds.
	KeptBuilds []string
	// Selected names the services that a partial deployment takes from the Compose files. It is empty if the whole project is deployed.
	Selected []string
	// Enlarged names the services that keep their deployed definition, but get more containers.
	Enlarged []string
	// Surroundings is the model to deploy before a one-off command, or nil if the command needs nothing.
	Surroundings *Model
	// Translation is what the cluster must remember for the project's next translation.
	Translation api.Translation
	// JoinedNetworks names the shared networks that this deployment opens to other projects although the Compose files may be unchanged.
	JoinedNetworks []string

	// Builds lists the images to build locally. Both Builds and Outside are keyed by a package's Location in the model.
	Builds  map[string]*Build
	Outside map[string]string // the local paths of packages outside the project's directory

	manualSteps []string // steps that the user must do by hand to deploy the generated HCL directly; Text lists them
	project     *Project
	tree        *element  // the model that Source is the text of
	origins     []keyPath // the YAML key that each line of that text came from

	anonymous []MountPoint // the anonymous volumes of the services that are no jobs

	usesLabels bool // at least one ingress entry came from Traefik's labels
	isParsed   bool // the whole project's model was parsed without errors

	mounted map[string]*ProjectFiles // the project's mounted files and directories, by the name of their volume or package
	sites   map[string]*ProjectFiles // the directories that ingresses serve, by the name of their package

	// The remaining fields record the translation's inputs, which the method Stored returns for storing in the cluster.
	paths       map[string]recordedPath
	builtTags   map[string]string
	secretNames map[password]string
	unapplied   []string
	labelHosts  []string
}

type translator struct {
	*Model
	diagnosticReport
	variables  *variableTracker
	open       *element // the block that is being written
	services   []*service
	byName     map[string]*service        // services, by their names in the Compose file
	stores     map[string]*storageService // volumes and packages, by their names in the model
	writable   []string                   // the project's files and directories that a service may write to, sorted
	below      volumesForHostPaths
	nameOwners map[string]string // maps each service name and alias in use to its owner, to detect clashes
	defaults   xIsonomiaMapping  // the top-level x-isonomia settings

	traefiks    []traefikService  // the services that run Traefik itself
	labelsError string            // why a first translation with Traefik's labels failed; if set, this translation ignores the labels
	volumeNames map[string]string // each volume's name in the model, by its display label

	hostPathChoices map[string]string // the values of x-isonomia.host_paths, by path
	knowsImages     bool              // this is the translation that follows the upload of the images
}

// Translate generates the HCL model. images holds the configurations of the images that are known, by the service's name in the model.
func (p *Project) Translate(images map[string]image.Config) *Model {
	m := p.translate(images, "")
	if !m.usesLabels || m.isParsed {
		return m
	}
	// Docker still runs a project whose labels Traefik rejects, so retry without the labels instead of failing.
	if without := p.translate(images, m.firstError()); without.isParsed {
		return without
	}
	return m
}

func (p *Project) translate(images map[string]image.Config, labelsError string) *Model {
	m := &Model{project: p, tree: &element{}, Secrets: map[string]string{}, Data: map[string]Data{}, KeepImages: map[string]time.Duration{},
		Builds: map[string]*Build{}, Outside: map[string]string{}, mounted: map[string]*ProjectFiles{}, sites: map[string]*ProjectFiles{},
		KeptPackages: map[string]map[string]string{}, paths: map[string]recordedPath{}, builtTags: map[string]string{}, secretNames: map[password]string{}}
	t := &translator{Model: m, open: m.tree, diagnosticReport: diagnosticReport{docs: p.docs, diagnostics: slices.Clone(p.diagnostics)}, variables: p.variables,
		byName: map[string]*service{}, stores: map[string]*storageService{}, nameOwners: map[string]string{}, labelsError: labelsError, knowsImages: images != nil}
	if p.spec != nil {
		t.writeProject(images)
	}
	if !t.diagnostics.HasErrors() {
		t.parseModel()
	}
	if m.isParsed = !t.diagnostics.HasErrors(); m.isParsed {
		t.warnOfUnusedMirror()
	}
	if !t.diagnostics.HasErrors() {
		t.applySelection()
		t.findJoinedNetworks()
	}
	for _, d := range t.diagnostics {
		d.Summary, d.Hint = p.variables.replaceTokensWithVariableNames(d.Summary), p.variables.replaceTokensWithVariableNames(d.Hint)
		m.Diagnostics = append(m.Diagnostics, d)
	}
	slices.SortFunc(m.Diagnostics, func(a, b config.Diagnostic) int {
		return cmp.Or(cmp.Compare(a.Subject.File, b.Subject.File), a.Subject.Line-b.Subject.Line, cmp.Compare(a.Summary, b.Summary))
	})
	return m
}

func (t *translator) writeProject(images map[string]image.Config) {
	spec := t.project.spec
	t.defaults = t.parseXIsonomia(nil, spec.Extensions, "copies", "mirror", "mirror_free", "strict", "backups", "secrets", "plain", "shared_paths", "path_owners", keyHostPaths, keyVolumesBelow, keyTraefikLabels, keyPreviews)
	t.hostPathChoices = t.readHostPathChoices()
	t.refuseListsOfPasswords()
	for _, name := range state.SortedKeys(spec.Services) {
		t.addService(new(spec.Services[name]), images)
	}
	t.backupSettings(t.defaults) // called only to validate the keys under backups, even if no service has data
	t.findWritableMounts()
	t.findVolumesBelow()
	t.nameVolumes()
	for _, s := range t.services { // read all ingress entries first, because one service's entry may need another service's port
		if !s.isJob {
			t.readIngressEntries(s)
		}
	}
	t.readTraefikRoutes()
	t.Translation.TraefikLabels = t.appliesLabelsByDefault()
	t.writeAttribute(keyPath{"name"}, "system", toValidModelName(spec.Name))
	t.writePreviewSettings()
	for _, s := range t.services {
		t.writeService(s)
	}
	for _, name := range state.SortedKeys(t.stores) {
		t.writeStorageService(t.stores[name])
	}
	t.writeIngresses()
	t.refuseVariablesInClearText()
	t.forgetUnusedSecrets()
	if t.project.copy != nil {
		t.checkCheckoutOfCopy()
		t.checkShellOfCopy()
		t.describeVariablesOfCopy()
	}
}

// parseModel prints the tree, and validates the text as a node will.
func (t *translator) parseModel() {
	t.writeHostPathVolumes()
	var text []byte
	text, t.origins = t.tree.format()
	t.Source = state.Source{Files: map[string][]byte{ModelFile: text}, Format: state.SourceFormat{Language: state.LanguageCompose}, Labels: t.volumeDisplayNames()}
	parsed, diags := config.ParseKnown(t.Source)
	reader := message.Reader{Labels: label.Set{Compose: true, Services: t.Source.Labels}}
	for _, d := range diags {
		d.Subject = t.yamlPosition(d.Subject.Line)
		for _, text := range []*string{&d.Summary, &d.Detail, &d.Hint} {
			*text = reader.Prepare(withYAMLAttributes(*text))
		}
		for i, related := range d.Related {
			d.Related[i] = t.yamlPosition(related.Line)
			d.Related[i].Note = related.Note
		}
		t.diagnostics = append(t.diagnostics, d)
	}
	t.Config = parsed
}

// Text returns the HCL model, headed by a comment that lists the manual steps needed to deploy it instead of the Compose file.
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
	steps = append(steps, m.manualSteps...)
	return "# To deploy this model instead of the Compose file, save it beside the Compose file, and:\n# - " + strings.Join(steps, "\n# - ") + "\n\n" + string(m.Source.Files[ModelFile])
}

func toValidModelName(name string) string { return label.ModelName(name) }

// ServiceName returns the name that a service of a Compose file has in the cluster.
func ServiceName(written string) string { return toValidModelName(written) }

// ServiceNames converts service names of a Compose file to the names that those services have in the cluster.
func ServiceNames(written []string) (names []string) {
	for _, name := range written {
		names = append(names, ServiceName(name))
	}
	return names
}

// SystemName returns the name of the system that a Compose project with the given name deploys.
func SystemName(project string) string {
	return toValidModelName(cmp.Or(loader.NormalizeProjectName(project), "default"))
}

// reserveServiceName assigns a service name in the model to owner, and reports an error if another owner already has it.
func (t *translator) reserveServiceName(at keyPath, name, owner string) {
	if other := t.nameOwners[name]; other != "" && other != owner {
		t.addError(at, "Rename one of the two, so that their names differ.", "%s and %s would both be called %q", other, owner, name)
		return
	}
	t.nameOwners[name] = owner
}

// write adds an element to the open block, and calls body to write its content.
func (t *translator) write(e *element, body func()) {
	outer := t.open
	outer.body, t.open = append(outer.body, e), e
	body()
	t.open = outer
}

// writeBlock writes an HCL block, and calls body to write its content. An empty label is omitted.
func (t *translator) writeBlock(at keyPath, kind, label string, body func()) {
	t.write(&element{at: at, name: kind, label: label}, body)
}

func (t *translator) writeAttribute(at keyPath, name string, value any) {
	t.open.body = append(t.open.body, &element{at: at, name: name, value: hclExpression(t.formatValue(at, value))})
}

func (t *translator) writeAttributeIfNonZero(at keyPath, name string, value any) {
	if text := t.formatValue(at, value); !slices.Contains([]string{`""`, `"0s"`, "0", "false", "[]", "{}", "null"}, text) {
		t.writeAttribute(at, name, hclExpression(text))
	}
}

// writeMapAttribute writes a map attribute with one line per entry. It writes nothing for an empty map.
func writeMapAttribute[V any](t *translator, at keyPath, name string, entries map[string]V) {
	if len(entries) > 0 {
		t.write(&element{at: at, name: name, isMap: true}, func() {
			for _, key := range state.SortedKeys(entries) {
				t.writeAttribute(at.withKeys(key), t.formatKey(at, key), entries[key])
			}
		})
	}
}

var unquotedHCLKeyPattern = startup.LazyRegexp(`^[A-Z][A-Z0-9_]*$`) // upper-case keys are never HCL keywords, so they need no quotes

func (t *translator) formatKey(at keyPath, key string) string {
	if unquotedHCLKeyPattern().MatchString(key) {
		return key
	}
	return t.formatValue(at, key)
}

func (t *translator) formatValue(at keyPath, value any) string {
	var parts []string
	switch v := value.(type) {
	case nil:
		return "null"
	case hclExpression, bool, int, int64, uint32, uint64, float32, float64:
		return fmt.Sprint(v)
	case map[string]any:
		for _, key := range state.SortedKeys(v) {
			parts = append(parts, t.formatKey(at, key)+" = "+t.formatValue(at, v[key]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []string:
		for _, item := range v {
			parts = append(parts, t.formatValue(at, item))
		}
	case []any:
		for _, item := range v {
			parts = append(parts, t.formatValue(at, item))
		}
	default:
		return hcltext.Quote(fmt.Sprint(v))
	}
	return "[" + strings.Join(parts, ", ") + "]"
}
