package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/language"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// extensionKey is the YAML key for settings that Compose has no syntax for. Most are model attributes, which the model's parser validates.
const extensionKey = "x-isonomia"

// xIsonomiaMapping is a YAML mapping inside x-isonomia, with its key path.
type xIsonomiaMapping struct {
	at     keyPath
	values map[string]any
}

func (s xIsonomiaMapping) has(key string) bool { _, ok := s.values[key]; return ok }

func (t *translator) parseXIsonomia(at keyPath, all types.Extensions, known ...string) xIsonomiaMapping {
	return t.parseNestedMapping(xIsonomiaMapping{at, all}, extensionKey, known...)
}

func (t *translator) parseNestedMapping(outer xIsonomiaMapping, key string, known ...string) xIsonomiaMapping {
	return t.parseMapping(outer.at.withKeys(key), outer.values[key], known)
}

func (t *translator) parseMapping(at keyPath, value any, known []string) xIsonomiaMapping {
	values, ok := value.(map[string]any)
	if !ok && value != nil {
		t.addError(at, "The valid keys are "+strings.Join(known, ", ")+".", "%s must be a mapping", at[len(at)-1])
	}
	for key := range values {
		if !slices.Contains(known, key) {
			t.addError(at.withKeys(key), suggest.WayOut(key, known, ""), "there is no key %s", at.withKeys(key))
		}
	}
	return xIsonomiaMapping{at, values}
}

func blockAttributeNames(block string) (names []string) {
	for _, a := range language.Blocks[block].Attributes {
		names = append(names, a.Name)
	}
	return names
}

func (t *translator) copyAttributes(s xIsonomiaMapping, keys ...string) {
	for _, key := range keys {
		if s.has(key) {
			t.writeAttribute(s.at.withKeys(key), key, parseScalar(s.values[key]))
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

// writeDataPolicy writes an HCL state block (data settings). Each comes from the first x-isonomia mapping that has it, or the project's defaults.
func (t *translator) writeDataPolicy(ofServer bool, extensions ...xIsonomiaMapping) {
	own := t.dataPolicyLayers(extensions...)
	builtIn := xIsonomiaMapping{t.defaults.at, map[string]any{"second_copy": true}}
	layers := append(slices.Concat(own, t.dataPolicyLayers(t.defaults)), builtIn)
	for _, key := range blockAttributeNames("state") {
		if key != keyMirror && key != keyMirrorFree && key != keyStrict {
			t.copyAttributes(firstLayerWithKey(layers, key), key)
		}
	}
	if !ofServer {
		t.writeMirror(own, layers)
	}
}

// dataPolicyLayers returns the mappings of the extensions that may set attributes of a state block, in order of precedence.
func (t *translator) dataPolicyLayers(extensions ...xIsonomiaMapping) (all []xIsonomiaMapping) {
	for _, x := range extensions {
		all = append(all, x, t.backupSettings(x))
	}
	return all
}

func firstLayerWithKey(layers []xIsonomiaMapping, key string) xIsonomiaMapping {
	if i := slices.IndexFunc(layers, func(s xIsonomiaMapping) bool { return s.has(key) }); i >= 0 {
		return layers[i]
	}
	return xIsonomiaMapping{}
}

func (t *translator) backupSettings(extension xIsonomiaMapping) xIsonomiaMapping {
	return t.parseNestedMapping(extension, "backups", blockAttributeNames("state")...)
}

func normalizeArchitecture(name string) string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[name], name)
}

const keyBelongsTo = "belongs_to"

type ingressEntry struct {
	xIsonomiaMapping
	service    string
	host, path string
	port       int         // the container port; 0 if the entry redirects, serves files or has an external upstream
	auth       servicePort // the target of forward_auth, if that is a service of the project

	isFromLabels bool
}

func (t *translator) readIngressEntries(s *service) {
	known := slices.DeleteFunc(append(blockAttributeNames("ingress"), "host", "path", "strip_prefix", "exact", keyTextPrefix, "dns"), func(key string) bool { return key == "service" || key == "weights" || key == keyBelongsTo })
	targets := declaredPorts(s.ServiceConfig)
	for _, item := range asList(s.extension.values["ingress"]) {
		if host, ok := item.(string); ok {
			item = map[string]any{"host": host}
		}
		e := ingressEntry{xIsonomiaMapping: t.parseMapping(s.extension.at.withKeys("ingress"), item, known), service: s.name, path: "/"}
		if e.host, _ = e.values["host"].(string); e.host == "" {
			t.addError(e.at, "Write host: shop.example.org.", "the ingress of %s has no host", s.Name)
		}
		if e.has("path") {
			e.path = fmt.Sprint(e.values["path"])
		}
		elsewhere := e.has("redirect") || e.has(keyOnlyRedirects) || e.has("files") || e.has("upstream")
		if e.port, _ = parseScalar(e.values["port"]).(int); !e.has("port") && !elsewhere && len(targets) == 1 {
			e.port = targets[0]
		}
		if e.port == 0 && !elsewhere {
			t.addError(e.at, fmt.Sprintf("Write ingress: {host: %s, port: 80}, with the port inside the container.", e.host), "the ingress of %s does not say which port receives the requests", s.Name)
		}
		t.resolveIngressReferences(&e)
		s.ingressEntries = append(s.ingressEntries, e)
	}
}

// writeIngresses writes one ingress block per host, which combines the paths of all services.
func (t *translator) writeIngresses() {
	byHost, owners, filled := map[string][]ingressEntry{}, map[string][]string{}, t.headersWithVariables()
	for _, s := range t.services {
		for _, e := range s.ingressEntries {
			e = t.renameHosts(e)
			host := strings.ToLower(e.host)
			byHost[host] = append(byHost[host], t.sealHeaders(s, e, filled))
			if e.port == 0 && s.hasPlacementRules() { // the entry does not lead to s, so the model would not show whose it is
				owners[host] = append(owners[host], s.name)
			}
		}
	}
	for _, host := range state.SortedKeys(byHost) {
		if slices.ContainsFunc(byHost[host], func(e ingressEntry) bool { return e.isFromLabels }) {
			t.labelHosts = append(t.labelHosts, host)
		}
		t.writeBlock(byHost[host][0].at, "ingress", host, func() {
			seen := map[string]string{}
			for _, e := range byHost[host] {
				t.writeIngressEntry(e, seen)
			}
			t.writeAttributeIfNonZero(byHost[host][0].at, keyBelongsTo, slices.Compact(owners[host]))
		})
	}
}

// writeIngressEntry writes one service's part of an ingress block. seen has the host-wide settings that earlier entries wrote.
func (t *translator) writeIngressEntry(e ingressEntry, seen map[string]string) {
	e.values = t.ingressSettingsWithSecrets(e.xIsonomiaMapping)
	if !strings.Contains(e.host, ".") { // a block label without a dot does not count as a host name, so list the host explicitly
		e.values["hosts"] = append([]any{e.host}, asList(e.values["hosts"])...)
	}
	if e.port != 0 {
		e.values["service"], e.values["port"] = e.service, label.Port(e.port)
	}
	var own []string
	if e.path != "/" || parseScalar(e.values["exact"]) == true {
		own = blockAttributeNames("path")
		t.writeBlock(e.at.withKeys("path"), "path", e.path, func() { t.copyAttributes(e.xIsonomiaMapping, own...) })
	}
	for _, key := range blockAttributeNames("ingress") {
		switch text := t.formatValue(e.at.withKeys(key), e.values[key]); {
		case !e.has(key) || slices.Contains(own, key) || seen[key] == text:
		case seen[key] != "":
			t.addError(e.at.withKeys(key), "Give each service a different path, and write the settings that apply to the whole host in only one ingress.", "two ingresses for the host %s differ in their %s setting", e.host, key)
		default:
			seen[key] = text
			t.copyAttributes(e.xIsonomiaMapping, key)
		}
	}
	if e.has("dns") {
		t.writeDNS(t.parseNestedMapping(e.xIsonomiaMapping, "dns", blockAttributeNames("dns")...), e.host, seen)
	}
}

// writeDNS writes a host's dns block, at most once, and turns its credentials into secrets.
func (t *translator) writeDNS(s xIsonomiaMapping, host string, seen map[string]string) {
	text := fmt.Sprint(s.values)
	if seen["dns"] != "" {
		if seen["dns"] != text {
			t.addError(s.at, "Write the dns setting only once.", "two ingresses for the host %s differ in their dns setting", host)
		}
		return
	}
	seen["dns"], s.values = text, maps.Clone(s.values)
	for _, key := range []string{"token", "key"} {
		if s.has(key) {
			s.values[key] = t.convertValueToSecret(s.at, "dns", key, s.values[key])
		}
	}
	if given, ok := s.values["env"].(map[string]any); ok {
		s.values["env"] = t.convertValuesToSecrets(s.at.withKeys("env"), "dns", given)
	}
	t.writeBlock(s.at, "dns", "", func() { t.copyAttributes(s, blockAttributeNames("dns")...) })
}

func (t *translator) convertValuesToSecrets(at keyPath, owner string, given map[string]any) map[string]any {
	secrets := map[string]any{}
	for _, name := range state.SortedKeys(given) {
		secrets[name] = t.convertValueToSecret(at, owner, name, given[name])
	}
	return secrets
}

func (t *translator) convertValueToSecret(at keyPath, owner, name string, value any) any {
	text := fmt.Sprint(value)
	if value == nil || text == "" {
		t.addError(at.withKeys(name), "Give this entry a value, or remove the entry.", "%s has no value", name)
	}
	return t.expressionWithSecretRefs(at, t.variables.placeholderForPassword(owner, name, text))
}

// ingressSettingsWithSecrets returns the settings of an ingress entry, with its passwords and keys replaced by references to secrets.
func (t *translator) ingressSettingsWithSecrets(s xIsonomiaMapping) map[string]any {
	values := map[string]any{}
	maps.Copy(values, s.values)
	for _, key := range []string{"basic_auth", "dns_env"} {
		if given, ok := values[key].(map[string]any); ok {
			values[key] = t.convertValuesToSecrets(s.at.withKeys(key), key, given)
		}
	}
	for _, key := range []string{"certificate", "key"} {
		name, _ := values[key].(string)
		if _, declared := t.project.spec.Secrets[name]; declared {
			values[key] = t.expressionWithSecretRefs(s.at.withKeys(key), strings.TrimSpace(t.placeholderForSecret(name)))
		} else if s.has(key) {
			t.addError(s.at.withKeys(key), "Declare the secret under secrets at the top of the Compose file.", "%s must be the name of a secret", key)
		}
	}
	return values
}
