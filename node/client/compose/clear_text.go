package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Every node can read the model. A variable may fill what the cluster needs in order to plan: names, addresses, paths and numbers. Any other text may
// be a secret, so it is sealed (the values of a service, and headers), or it must have no variable.

// clearText is a setting that takes any text, and that cannot be sealed.
type clearText struct {
	attribute string // its name in the model
	isAddress bool   // only the query of its URL is such text
	wayOut    func(variable string) string
}

// clearTexts has these settings by the end of their key paths.
var clearTexts = map[string]clearText{
	extensionKey + "." + keyAnonymise: {attribute: keyAnonymise, wayOut: letShellReadVariable},
	"backups.verify":                  {attribute: "verify", wayOut: letShellReadVariable},
	"ingress.maintenance_page":        {attribute: "maintenance_page", wayOut: writeTextItself},
	"options.tag":                     {attribute: "log_options", wayOut: writeTextItself},
	"ingress.approve_hosts":           {attribute: "approve_hosts", isAddress: true, wayOut: sendVariableInHeader},
	"ingress." + keyForwardAuth:       {attribute: keyForwardAuth, isAddress: true, wayOut: writeTextItself},
}

func letShellReadVariable(name string) string {
	return fmt.Sprintf(`Write $$%[1]s, which a shell in the container expands, and give the service that variable: environment: {%[1]s: "${%[1]s}"}. `+
		`A list has no shell, so write it as [sh, -c, "COMMAND"].`, name)
}

func writeTextItself(name string) string {
	return "If " + name + " is no secret, write its value here. Otherwise, leave it out."
}

func sendVariableInHeader(name string) string {
	return fmt.Sprintf(`Send it in a header, which is encrypted: request_headers: {X-Token: "${%s}"}.`, name)
}

// filledText is a text of the YAML files into which a variable has put its value.
type filledText struct {
	at      keyPath // without the items of lists
	where   config.Range
	written string
	marked  string
}

// filledTexts returns all such texts, also those that another file overrides.
func (t *translator) filledTexts() (all []filledText) {
	var visit func(file string, at keyPath, n *yaml.Node)
	visit = func(file string, at keyPath, n *yaml.Node) {
		switch n = cmp.Or(n.Alias, n); n.Kind {
		case yaml.MappingNode:
			for key, entry := range t.docs.entriesOf(n) {
				if len(at) > 0 || key == extensionKey || !strings.HasPrefix(key, "x-") { // an anchor counts where it is used
					visit(file, at.withKeys(key), entry.value)
				}
			}
		case yaml.SequenceNode:
			for _, item := range n.Content {
				visit(file, at, item)
			}
		default:
			for _, marked := range t.variables.marked[n.Value] {
				if t.variables.hasToken(marked) {
					all = append(all, filledText{at, sourceRange(file, n), n.Value, marked})
				}
			}
		}
	}
	for _, doc := range t.docs.all {
		visit(doc.file, nil, doc.root)
	}
	slices.SortStableFunc(all, func(a, b filledText) int {
		return cmp.Or(slices.Compare(a.at, b.at), cmp.Compare(a.written, b.written))
	})
	return all
}

// lastKeys returns the end of a key path, as in "backups.verify".
func (at keyPath) lastKeys(count int) string { return at[max(0, len(at)-count):].String() }

var variableNamePattern = startup.LazyRegexp(`\$\$|\$\{?(\w+)`)

// refuseVariablesInClearText reports the variables that the model would show in one of clearTexts.
func (t *translator) refuseVariablesInClearText() {
	for _, text := range t.filledTexts() {
		setting, isClear := clearTexts[text.at.lastKeys(2)]
		if !isClear || !t.showsVariable(setting, text.marked) {
			continue
		}
		var names []string
		for _, found := range variableNamePattern().FindAllStringSubmatch(text.written, -1) {
			if name := found[1]; name != "" && name != consts.ComposeProjectName && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		if len(names) > 0 {
			t.addDiagnostic(config.SeverityError, text.where, setting.wayOut(names[0]),
				fmt.Sprintf("%s is not encrypted, so every node could read the value of %s", text.at.lastKeys(1), strings.Join(names, " and ")))
		}
	}
}

// showsVariable reports whether a variable of a marked text has reached the model. Stored files cannot be edited, so they may keep what they show.
func (t *translator) showsVariable(setting clearText, marked string) bool {
	return slices.ContainsFunc(t.variables.token.FindAllString(marked, -1), func(token string) bool {
		value := t.variables.passwordForToken(token).value
		return setting.shows(t.tree, value) && !(t.project.fromCluster && setting.shows(t.project.deployed.tree(), value))
	})
}

func (c clearText) shows(model *element, value string) bool {
	for e := range model.walk() {
		if e.name != c.attribute {
			continue
		}
		for inner := range e.walk() {
			if slices.ContainsFunc(inner.texts(), func(text string) bool { return c.hasValue(text, value) }) {
				return true
			}
		}
	}
	return false
}

func (c clearText) hasValue(text, value string) bool {
	if !c.isAddress {
		return strings.Contains(text, value)
	}
	_, query, _ := strings.Cut(text, "?")
	return slices.ContainsFunc(strings.Split(query, "&"), func(parameter string) bool {
		isAddress := strings.Contains(parameter, "://") && !strings.ContainsAny(parameter, "@?") // such as that of a login page
		return parameter != "" && !isAddress && (strings.Contains(parameter, value) || strings.Contains(value, parameter))
	})
}

// ingressHeader identifies a header by its setting, headers or request_headers, and its name in lower case.
type ingressHeader struct{ setting, name string }

// headersWithVariables returns the marked values of the headers that variables fill, in x-isonomia or in Traefik's labels.
func (t *translator) headersWithVariables() map[ingressHeader][]string {
	filled := map[ingressHeader][]string{}
	for _, text := range t.filledTexts() {
		parent, key, marked := text.at[:len(text.at)-1], text.at.lastKeys(1), text.marked
		var header ingressHeader
		switch {
		case parent.lastKeys(2) == "ingress."+keyHeaders, parent.lastKeys(2) == "ingress."+keyRequestHeaders:
			header = ingressHeader{parent.lastKeys(1), strings.ToLower(key)}
		case parent.lastKeys(1) == "labels":
			header = headerOfTraefikLabel(key)
		case key == "labels":
			key, _, _ = strings.Cut(t.variables.revealPasswords(marked), "=")
			header = headerOfTraefikLabel(key)
			_, marked, _ = strings.Cut(marked, "=")
			if !t.variables.hasToken(marked) && strings.Contains(text.marked, "=") { // the variable is only in the label's key
				continue
			}
		}
		if header.name != "" && header != (ingressHeader{keyRequestHeaders, "host"}) { // health checks need that host name
			filled[header] = append(filled[header], strings.TrimSpace(marked))
		}
	}
	return filled
}

// sealHeaders returns the entry with secrets in place of the headers that variables fill.
func (t *translator) sealHeaders(s *service, e ingressEntry, filled map[ingressHeader][]string) ingressEntry {
	e.values = maps.Clone(e.values)
	for _, setting := range []string{keyHeaders, keyRequestHeaders} {
		given, isMapping := e.values[setting].(map[string]any)
		if !isMapping {
			continue
		}
		sealed := maps.Clone(given)
		for _, name := range state.SortedKeys(given) {
			value, _ := given[name].(string)
			forms := filled[ingressHeader{setting, strings.ToLower(name)}]
			if value = strings.TrimSpace(value); value == "" || len(forms) == 0 {
				continue
			}
			if i := slices.IndexFunc(forms, func(marked string) bool { return t.variables.revealPasswords(marked) == value }); i >= 0 {
				value = forms[i]
			}
			sealed[name] = t.seal(e.at.withKeys(setting), sealedTextName(s.name, "header", name), value)
		}
		e.values[setting] = sealed
	}
	return e
}
