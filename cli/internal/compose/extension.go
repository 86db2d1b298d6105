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

// extensionKey is the YAML key for settings that Compose has no syntax for. Most are model attributes, which the model's parser validates.
const extensionKey = "x-isonomia"

// extensionMap is a YAML mapping inside x-isonomia, with its key path.
type extensionMap struct {
	at     keyPath
	values map[string]any
}

func (s extensionMap) has(key string) bool { _, ok := s.values[key]; return ok }

func (t *translator) parseExtension(at keyPath, all types.Extensions, known ...string) extensionMap {
	return t.parseNestedMapping(extensionMap{at, all}, extensionKey, known...)
}

func (t *translator) parseNestedMapping(outer extensionMap, key string, known ...string) extensionMap {
	return t.parseMapping(outer.at.in(key), outer.values[key], known)
}

func (t *translator) parseMapping(at keyPath, value any, known []string) extensionMap {
	values, ok := value.(map[string]any)
	if !ok && value != nil {
		t.fail(at, "The valid keys are "+strings.Join(known, ", ")+".", "%s must be a mapping", at[len(at)-1])
	}
	for key := range values {
		if !slices.Contains(known, key) {
			t.fail(at.in(key), suggest.WayOut(key, known, ""), "there is no key %s", at.in(key))
		}
	}
	return extensionMap{at, values}
}

func blockAttributeNames(block string) (names []string) {
	for _, a := range language.Blocks[block].Attributes {
		names = append(names, a.Name)
	}
	return names
}

func (t *translator) copyAttributes(s extensionMap, keys ...string) {
	for _, key := range keys {
		if s.has(key) {
			t.set(s.at.in(key), key, parseScalar(s.values[key]))
		}
	}
}

// parseScalar converts a string back to a number or boolean, because variable substitution turns both into strings.
func parseScalar(value any) any {
	text, _ := value.(string)
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return value
}

func asList(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// writeStatePolicy writes the attributes of a state block. Each comes from the first extension that sets it, or else from the project's defaults.
func (t *translator) writeStatePolicy(ofServer bool, extensions ...extensionMap) {
	own := t.policyLayers(extensions...)
	layers := slices.Concat(own, t.policyLayers(t.defaults))
	if t.project.SecondCopy {
		layers = append(layers, extensionMap{t.defaults.at, map[string]any{"second_copy": true}})
	}
	for _, key := range blockAttributeNames("state") {
		if key != keyMirror && key != keyMirrorFree && key != keyStrict {
			t.copyAttributes(firstLayerWithKey(layers, key), key)
		}
	}
	if !ofServer {
		t.writeMirror(own, layers)
	}
}

// policyLayers returns the mappings of the extensions that may set attributes of a state block, in order of precedence.
func (t *translator) policyLayers(extensions ...extensionMap) (all []extensionMap) {
	for _, x := range extensions {
		all = append(all, x, t.backupSettings(x))
	}
	return all
}

func firstLayerWithKey(layers []extensionMap, key string) extensionMap {
	if i := slices.IndexFunc(layers, func(s extensionMap) bool { return s.has(key) }); i >= 0 {
		return layers[i]
	}
	return extensionMap{}
}

func (t *translator) backupSettings(extension extensionMap) extensionMap {
	return t.parseNestedMapping(extension, "backups", blockAttributeNames("state")...)
}

var constraintPattern = lazyRegexp(`^\s*([\w./-]+)\s*(==|!=|<=|>=|<|>|=)\s*(\S.*?)\s*$`)

func (t *translator) writeConstraints(s *service) {
	for _, text := range s.Deploy.Placement.Constraints {
		t.writeConstraint(s.at.in("deploy", "placement", "constraints", text), text)
	}
	at, given := s.placement.at, s.placement.values
	for _, text := range asList(given["constraints"]) {
		t.writeConstraint(at.in("constraints", fmt.Sprint(text)), fmt.Sprint(text))
	}
	if at := at.in("nodes"); s.placement.has("nodes") {
		t.writeBlock(at, "constraint", "", func() { t.set(at, "attribute", "name"); t.set(at, "value", asList(given["nodes"])) })
	}
	if at := at.in("spread"); s.placement.has("spread") {
		t.writeBlock(at, "constraint", "", func() { t.set(at, "distinct_property", given["spread"]) })
	}
	if at := at.in("apart_from"); s.placement.has("apart_from") {
		var names []string
		for _, name := range asList(given["apart_from"]) {
			names = append(names, modelName(fmt.Sprint(name)))
		}
		t.writeBlock(at, "anti_affinity", "", func() { t.set(at, "services", names) })
	}
}

// writeConstraint translates one placement constraint. It also accepts Docker Swarm's attribute names, such as node.labels.NAME.
func (t *translator) writeConstraint(at keyPath, text string) {
	found := constraintPattern().FindStringSubmatch(text)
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
		found[3] = normalizeArchitecture(found[3])
	}
	t.writeBlock(at, "constraint", "", func() {
		t.set(at, "attribute", attribute)
		t.set(at, "operator", strings.Replace(found[2], "==", "=", 1))
		t.set(at, "value", found[3])
	})
}

func normalizeArchitecture(name string) string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[name], name)
}

type ingressEntry struct {
	extensionMap
	service    string
	host, path string
	port       int         // 0 if the entry redirects, serves files or has an external upstream
	auth       servicePort // the target of forward_auth, if that is a service of the project
}

func (t *translator) readIngressEntries(s *service) {
	known := slices.DeleteFunc(append(blockAttributeNames("ingress"), "host", "path", "strip_prefix", "exact", "dns"), func(key string) bool { return key == "service" || key == "weights" })
	targets := declaredPorts(s.ServiceConfig)
	for _, item := range asList(s.extension.values["ingress"]) {
		if host, ok := item.(string); ok {
			item = map[string]any{"host": host}
		}
		e := ingressEntry{extensionMap: t.parseMapping(s.extension.at.in("ingress"), item, known), service: s.name, path: "/"}
		if e.host, _ = e.values["host"].(string); e.host == "" {
			t.fail(e.at, "Write host: shop.example.org.", "the ingress of %s has no host", s.Name)
		}
		if e.has("path") {
			e.path = fmt.Sprint(e.values["path"])
		}
		elsewhere := e.has("redirect") || e.has("files") || e.has("upstream")
		if e.port, _ = parseScalar(e.values["port"]).(int); !e.has("port") && !elsewhere && len(targets) == 1 {
			e.port = targets[0]
		}
		if e.port == 0 && !elsewhere {
			t.fail(e.at, fmt.Sprintf("Write ingress: {host: %s, port: 80}, with the port inside the container.", e.host), "the ingress of %s does not say which port receives the requests", s.Name)
		}
		t.resolveIngressReferences(&e)
		s.ingressEntries = append(s.ingressEntries, e)
	}
}

// writeIngresses writes one ingress block per host, which combines the paths of all services.
func (t *translator) writeIngresses() {
	byHost := map[string][]ingressEntry{}
	for _, s := range t.services {
		for _, e := range s.ingressEntries {
			byHost[strings.ToLower(e.host)] = append(byHost[strings.ToLower(e.host)], e)
		}
	}
	for _, host := range state.SortedKeys(byHost) {
		t.writeBlock(byHost[host][0].at, "ingress", host, func() {
			seen := map[string]string{}
			for _, e := range byHost[host] {
				t.writeIngressEntry(e, seen)
			}
		})
	}
}

// writeIngressEntry writes one service's part of an ingress block. seen has the host-wide settings that earlier entries wrote.
func (t *translator) writeIngressEntry(e ingressEntry, seen map[string]string) {
	e.values = t.ingressSecrets(e.extensionMap)
	if !strings.Contains(e.host, ".") { // a block label without a dot does not count as a host name, so list the host explicitly
		e.values["hosts"] = append([]any{e.host}, asList(e.values["hosts"])...)
	}
	if e.port != 0 {
		e.values["service"], e.values["port"] = e.service, portName(e.port)
	}
	var own []string
	if e.path != "/" || parseScalar(e.values["exact"]) == true {
		own = blockAttributeNames("path")
		t.writeBlock(e.at.in("path"), "path", e.path, func() { t.copyAttributes(e.extensionMap, own...) })
	}
	for _, key := range blockAttributeNames("ingress") {
		switch text := t.formatValue(e.at.in(key), e.values[key]); {
		case !e.has(key) || slices.Contains(own, key) || seen[key] == text:
		case seen[key] != "":
			t.fail(e.at.in(key), "Give each service a different path, and write the settings that apply to the whole host in only one ingress.", "two ingresses for the host %s differ in their %s setting", e.host, key)
		default:
			seen[key] = text
			t.copyAttributes(e.extensionMap, key)
		}
	}
	if e.has("dns") {
		t.writeDNS(t.parseNestedMapping(e.extensionMap, "dns", blockAttributeNames("dns")...), e.host, seen)
	}
}

// writeDNS writes a host's dns block, at most once, and turns its credentials into secrets.
func (t *translator) writeDNS(s extensionMap, host string, seen map[string]string) {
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
	t.writeBlock(s.at, "dns", "", func() { t.copyAttributes(s, blockAttributeNames("dns")...) })
}

func (t *translator) asSecrets(at keyPath, owner string, given map[string]any) map[string]any {
	secrets := map[string]any{}
	for _, name := range state.SortedKeys(given) {
		secrets[name] = t.asSecret(at, owner, name, given[name])
	}
	return secrets
}

func (t *translator) asSecret(at keyPath, owner, name string, value any) any {
	text := fmt.Sprint(value)
	if value == nil || text == "" {
		t.fail(at.in(name), "Give this entry a value, or remove the entry.", "%s has no value", name)
	}
	return t.withSecrets(at, t.variables.tokenFor(owner, name, text))
}

// ingressSecrets returns the settings of an ingress entry, with its passwords and keys replaced by references to secrets.
func (t *translator) ingressSecrets(s extensionMap) map[string]any {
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
