package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config/language"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/suggest"
)

// extensionKey holds what Compose cannot say. Most of its settings are attributes of the model, whose parser checks them.
const extensionKey = "x-isonomia"

// settings is a mapping in x-isonomia.
type settings struct {
	at     place
	values map[string]any
}

func (s settings) has(key string) bool { _, ok := s.values[key]; return ok }

func (t *translator) extension(at place, all types.Extensions, known ...string) settings {
	return t.inner(settings{at, all}, extensionKey, known...)
}

func (t *translator) inner(outer settings, key string, known ...string) settings {
	return t.mapping(outer.at.in(key), outer.values[key], known)
}

func (t *translator) mapping(at place, value any, known []string) settings {
	values, ok := value.(map[string]any)
	if !ok && value != nil {
		t.fail(at, "The valid keys are "+strings.Join(known, ", ")+".", "%s must be a mapping", at[len(at)-1])
	}
	for key := range values {
		if !slices.Contains(known, key) {
			t.fail(at.in(key), suggest.WayOut(key, known, ""), "there is no key %s", at.in(key))
		}
	}
	return settings{at, values}
}

func attributesOf(block string) (names []string) {
	for _, a := range language.Blocks[block].Attributes {
		names = append(names, a.Name)
	}
	return names
}

// pass writes settings as the attributes of the same names.
func (t *translator) pass(s settings, keys ...string) {
	for _, key := range keys {
		if s.has(key) {
			t.set(s.at.in(key), key, typed(s.values[key]))
		}
	}
}

// typed undoes that interpolation makes strings of numbers and booleans.
func typed(value any) any {
	text, _ := value.(string)
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return value
}

// listOf takes a single value for a list of one.
func listOf(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// policy writes the attributes of a state block. Of each, the first extension that has it counts, and then the project's.
func (t *translator) policy(ofServer bool, extensions ...settings) {
	own := t.layers(extensions...)
	layers := slices.Concat(own, t.layers(t.defaults))
	if t.project.SecondCopy {
		layers = append(layers, settings{t.defaults.at, map[string]any{"second_copy": true}})
	}
	for _, key := range attributesOf("state") {
		if key != keyMirror && key != keyMirrorFree && key != keyStrict {
			t.pass(firstWith(layers, key), key)
		}
	}
	if !ofServer {
		t.mirror(own, layers)
	}
}

// layers returns the mappings in which extensions have attributes of a state block, in order of precedence.
func (t *translator) layers(extensions ...settings) (all []settings) {
	for _, x := range extensions {
		all = append(all, x, t.backups(x))
	}
	return all
}

// firstWith returns empty settings if no layer has the key.
func firstWith(layers []settings, key string) settings {
	if i := slices.IndexFunc(layers, func(s settings) bool { return s.has(key) }); i >= 0 {
		return layers[i]
	}
	return settings{}
}

func (t *translator) backups(extension settings) settings {
	return t.inner(extension, "backups", attributesOf("state")...)
}

var comparison = pattern(`^\s*([\w./-]+)\s*(==|!=|<=|>=|<|>|=)\s*(\S.*?)\s*$`)

func (t *translator) constraints(s *service) {
	for _, text := range s.Deploy.Placement.Constraints {
		t.constraint(s.at.in("deploy", "placement", "constraints", text), text)
	}
	at, given := s.placement.at, s.placement.values
	for _, text := range listOf(given["constraints"]) {
		t.constraint(at.in("constraints", fmt.Sprint(text)), fmt.Sprint(text))
	}
	if at := at.in("nodes"); s.placement.has("nodes") {
		t.block(at, "constraint", "", func() { t.set(at, "attribute", "name"); t.set(at, "value", listOf(given["nodes"])) })
	}
	if at := at.in("spread"); s.placement.has("spread") {
		t.block(at, "constraint", "", func() { t.set(at, "distinct_property", given["spread"]) })
	}
	if at := at.in("apart_from"); s.placement.has("apart_from") {
		var names []string
		for _, name := range listOf(given["apart_from"]) {
			names = append(names, modelName(fmt.Sprint(name)))
		}
		t.block(at, "anti_affinity", "", func() { t.set(at, "services", names) })
	}
}

// constraint also understands Swarm's names of attributes.
func (t *translator) constraint(at place, text string) {
	found := comparison().FindStringSubmatch(text)
	if found == nil {
		t.fail(at, `Write the constraint in the form "zone == a".`, "%q is not a valid constraint", text)
		return
	}
	attribute := strings.NewReplacer("node.labels.", "", "engine.labels.", "", "node.platform.", "", "node.hostname", "name").Replace(found[1])
	if strings.HasPrefix(attribute, "node.") {
		t.warn(at, "Use node.hostname for the name of a node, or node.labels.NAME for one of its attributes.", "a constraint on %s has no effect here", attribute)
		return
	}
	if attribute == state.AttrArch {
		found[3] = architecture(found[3])
	}
	t.block(at, "constraint", "", func() {
		t.set(at, "attribute", attribute)
		t.set(at, "operator", strings.Replace(found[2], "==", "=", 1))
		t.set(at, "value", found[3])
	})
}

func architecture(name string) string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[name], name)
}

// entry is an item of a service's ingress.
type entry struct {
	settings
	service    string
	host, path string
	port       int         // 0 if the requests do not go to the service
	auth       servicePort // of its forward_auth, if that is a service
}

func (t *translator) readEntries(s *service) {
	known := slices.DeleteFunc(append(attributesOf("ingress"), "host", "path", "strip_prefix", "exact", "dns"), func(key string) bool { return key == "service" || key == "weights" })
	targets := declaredPorts(s.ServiceConfig)
	for _, item := range listOf(s.extension.values["ingress"]) {
		if host, ok := item.(string); ok {
			item = map[string]any{"host": host}
		}
		e := entry{settings: t.mapping(s.extension.at.in("ingress"), item, known), service: s.name, path: "/"}
		if e.host, _ = e.values["host"].(string); e.host == "" {
			t.fail(e.at, "Write host: shop.example.org.", "the ingress of %s has no host", s.Name)
		}
		if e.has("path") {
			e.path = fmt.Sprint(e.values["path"])
		}
		elsewhere := e.has("redirect") || e.has("files") || e.has("upstream")
		if e.port, _ = typed(e.values["port"]).(int); !e.has("port") && !elsewhere && len(targets) == 1 {
			e.port = targets[0]
		}
		if e.port == 0 && !elsewhere {
			t.fail(e.at, fmt.Sprintf("Write ingress: {host: %s, port: 80}, with the port inside the container.", e.host), "the ingress of %s does not say which port receives the requests", s.Name)
		}
		t.resolveEntry(&e)
		s.entries = append(s.entries, e)
	}
}

// ingresses writes a block for each host, with the paths of all services.
func (t *translator) ingresses() {
	byHost := map[string][]entry{}
	for _, s := range t.services {
		for _, e := range s.entries {
			byHost[strings.ToLower(e.host)] = append(byHost[strings.ToLower(e.host)], e)
		}
	}
	for _, host := range state.SortedKeys(byHost) {
		t.block(byHost[host][0].at, "ingress", host, func() {
			seen := map[string]string{}
			for _, e := range byHost[host] {
				t.entry(e, seen)
			}
		})
	}
}

// entry writes one service's part of an ingress. seen has what others have said about the whole host.
func (t *translator) entry(e entry, seen map[string]string) {
	e.values = t.ingressSecrets(e.settings)
	if !strings.Contains(e.host, ".") { // such a label is only a name
		e.values["hosts"] = append([]any{e.host}, listOf(e.values["hosts"])...)
	}
	if e.port != 0 {
		e.values["service"], e.values["port"] = e.service, portName(e.port)
	}
	var own []string
	if e.path != "/" || typed(e.values["exact"]) == true {
		own = attributesOf("path")
		t.block(e.at.in("path"), "path", e.path, func() { t.pass(e.settings, own...) })
	}
	for _, key := range attributesOf("ingress") {
		switch text := t.value(e.at.in(key), e.values[key]); {
		case !e.has(key) || slices.Contains(own, key) || seen[key] == text:
		case seen[key] != "":
			t.fail(e.at.in(key), "Give each service a different path, and write the settings that apply to the whole host in only one ingress.", "two ingresses for the host %s differ in their %s setting", e.host, key)
		default:
			seen[key] = text
			t.pass(e.settings, key)
		}
	}
	if e.has("dns") {
		t.dns(t.inner(e.settings, "dns", attributesOf("dns")...), e.host, seen)
	}
}

// dns writes the dns block of a host once, with its logins as secrets.
func (t *translator) dns(s settings, host string, seen map[string]string) {
	text := fmt.Sprint(s.values)
	if seen["dns"] != "" {
		if seen["dns"] != text {
			t.fail(s.at, "Write the dns setting only once.", "two ingresses for the host %s differ in their dns setting", host)
		}
		return
	}
	seen["dns"], s.values = text, maps.Clone(s.values)
	for _, key := range []string{"token", "key"} {
		if s.has(key) {
			s.values[key] = t.asSecret(s.at, "dns", key, s.values[key])
		}
	}
	if given, ok := s.values["env"].(map[string]any); ok {
		s.values["env"] = t.asSecrets(s.at.in("env"), "dns", given)
	}
	t.block(s.at, "dns", "", func() { t.pass(s, attributesOf("dns")...) })
}

func (t *translator) asSecrets(at place, owner string, given map[string]any) map[string]any {
	secrets := map[string]any{}
	for _, name := range state.SortedKeys(given) {
		secrets[name] = t.asSecret(at, owner, name, given[name])
	}
	return secrets
}

func (t *translator) asSecret(at place, owner, name string, value any) any {
	text := fmt.Sprint(value)
	if value == nil || text == "" {
		t.fail(at.in(name), "Give this entry a value, or remove the entry.", "%s has no value", name)
	}
	return t.withSecrets(at, t.variables.tokenFor(owner, name, text))
}

// ingressSecrets returns the values of an ingress with secrets for its passwords and keys.
func (t *translator) ingressSecrets(s settings) map[string]any {
	values := map[string]any{}
	maps.Copy(values, s.values)
	for _, key := range []string{"basic_auth", "dns_env"} {
		if given, ok := values[key].(map[string]any); ok {
			values[key] = t.asSecrets(s.at.in(key), key, given)
		}
	}
	for _, key := range []string{"certificate", "key"} {
		name, _ := values[key].(string)
		if _, declared := t.project.spec.Secrets[name]; declared {
			values[key] = t.withSecrets(s.at.in(key), strings.TrimSpace(t.secretText(name)))
		} else if s.has(key) {
			t.fail(s.at.in(key), "Declare the secret under secrets at the top of the Compose file.", "%s must be the name of a secret", key)
		}
	}
	return values
}
