package compose

import (
	"crypto/rand"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A copy of a project is deployed from the same files as its source. This file keeps it apart: it gets other host names and ports, its own networks,
// volumes in place of host paths, no schedules, and none of the values in .env.

const (
	keyPreviews           = "previews"
	keyScheduleInPreviews = "schedule_in_previews"
)

// Copy says that a project is deployed as a copy of another system.
type Copy struct {
	System string // the copy's own
	Source api.CopySource
}

// host returns the copy's name for a host. Only those of the source change, so that a file can give the copy a host of its own.
func (c *Copy) host(name string) string {
	if c == nil || !slices.Contains(c.Source.Hosts, strings.ToLower(name)) {
		return name
	}
	for _, front := range []string{"*.", "www."} { // rules that add or remove www then work as they are
		if rest, has := strings.CutPrefix(name, front); has {
			return front + c.System + "." + rest
		}
	}
	return c.System + "." + name
}

// pattern is like host for a regular expression that matches URLs.
func (c *Copy) pattern(text string) string {
	var pairs []string
	for _, host := range slices.SortedFunc(slices.Values(c.Source.Hosts), func(a, b string) int { return len(b) - len(a) }) {
		host = strings.TrimPrefix(strings.TrimPrefix(host, "*."), "www.")
		pairs = append(pairs, regexp.QuoteMeta(host), regexp.QuoteMeta(c.System+"."+host), host, c.System+"."+host)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// url is like host for the target of a redirect, which is a URL or a host.
func (c *Copy) url(text string) string {
	scheme, rest, hasScheme := strings.Cut(text, "://")
	if !hasScheme {
		scheme, rest = "", text
	}
	end := strings.IndexAny(rest+"/", ":/?#$")
	return strings.TrimPrefix(scheme+"://", "://") + c.host(rest[:end]) + rest[end:]
}

// port returns 0, which stands for any free port, for a number that the source publishes.
func (c *Copy) port(number int) int {
	if c != nil && slices.Contains(c.Source.Ports, number) {
		return 0
	}
	return number
}

func (c *Copy) leavesNetwork(name string) bool {
	return c != nil && slices.Contains(c.Source.Networks, name)
}

func (c *Copy) hostPaths() []string {
	if c == nil {
		return nil
	}
	return c.Source.HostPaths
}

// renameHosts gives an ingress entry the copy's hosts.
func (c *Copy) renameHosts(e ingressEntry) ingressEntry {
	if c == nil {
		return e
	}
	values := maps.Clone(e.values)
	delete(values, "approve_hosts") // the copy would approve the customers of its source
	if e.host, e.values = c.host(e.host), values; e.has("hosts") {
		var hosts []any
		for _, item := range asList(values["hosts"]) {
			name, _ := item.(string)
			hosts = append(hosts, c.host(name))
		}
		values["hosts"] = hosts
	}
	if target, ok := values["redirect"].(string); ok {
		values["redirect"] = c.url(target)
	}
	if e.has(keyRedirectRules) {
		values[keyRedirectRules] = c.renameInRules(asList(values[keyRedirectRules]))
	}
	return e
}

func (c *Copy) renameInRules(rules []any) []any {
	rules = slices.Clone(rules)
	for i, item := range rules {
		rule, _ := item.(map[string]any)
		pattern, hasPattern := rule["pattern"].(string)
		if to, hasTarget := rule["to"].(string); hasPattern && hasTarget { // the model's parser reports any other rule
			rule = maps.Clone(rule)
			rule["pattern"], rule["to"], rules[i] = c.pattern(pattern), c.url(to), rule
		}
	}
	return rules
}

// writePreviewSettings writes what a project allows its copies. A copy passes nothing on to copies of its own.
func (t *translator) writePreviewSettings() {
	settings := t.parseNestedMapping(t.defaults, keyPreviews, blockAttributeNames(keyPreviews)...)
	if len(settings.values) > 0 && t.project.copy == nil {
		t.writeBlock(settings.at, keyPreviews, "", func() { t.copyAttributes(settings, blockAttributeNames(keyPreviews)...) })
	}
}

// turnOffSchedules gives a copy's scheduled jobs no container, because they would send production's mails and invoices once more.
func (p *Project) turnOffSchedules() {
	if p.copy == nil {
		return
	}
	for _, name := range state.SortedKeys(p.spec.Services) {
		s := p.spec.Services[name]
		if settings, _ := s.Extensions[extensionKey].(map[string]any); settings["schedule"] != nil && parseScalar(settings[keyScheduleInPreviews]) != true {
			p.addNote("%s does not run in a copy, because it has a schedule. To run it there too, give it %s: true", name, keyScheduleInPreviews)
			s.SetScale(0)
			p.spec.Services[name] = s
		}
	}
}

// valueOfCopy returns a random value for a password that a copy needs and lacks. It refuses any other variable that only .env has, because the copy
// would run with an empty value.
func (p *Project) valueOfCopy(name string, where func() config.Range) (value string, ok bool) {
	if p.copy == nil {
		return "", false
	}
	if _, isNeeded := p.references(name); !isNeeded {
		return "", false
	}
	if previews.IsCredentialName(name) {
		return p.ownPassword(name), true
	}
	if text, _ := readTextFile(filepath.Join(p.Dir, defaultEnvFile)); !p.fromCluster && lineNumberOfAssignment(text, name) > 0 { // a missing file sets nothing
		p.addDiagnostic(config.SeverityError, where(), "Write the copy's own values into a file, and add --env-file FILE.", name+" is set only in .env, which a copy does not read")
		return "", true
	}
	return "", false
}

// ownPassword returns a random value, which later deployments find among the deployed values.
func (p *Project) ownPassword(name string) string {
	if p.shell[name] == "" {
		p.shell[name] = p.variables.mark("", name, rand.Text()+rand.Text())
		p.variables.project[name] = p.shell[name]
		p.addNote("%s is not set, and gets a random value", name)
	}
	return p.variables.revealPasswords(p.shell[name])
}

// isOwnPassword reports whether a variable that nothing sets any more may have come from ownPassword, and so keeps its value without a question.
func (p *Project) isOwnPassword(v LostVariable) bool {
	return p.copy != nil && v.File == "" && previews.IsCredentialName(v.Name)
}

// isSourcesEnvFile reports whether a file is the project's .env, which a copy must not read unless the command line names it.
func (p *Project) isSourcesEnvFile(path string) bool {
	return p.copy != nil && !p.fromCluster && absPath(path) == filepath.Join(p.Dir, defaultEnvFile)
}

// inPlaceOfEnvFile returns what a service of a copy gets for env_file: .env. That is the files of --env-file, or else what it got last time.
func (p *Project) inPlaceOfEnvFile(s *types.ServiceConfig, f types.EnvFile, given, earlier types.Mapping) types.Mapping {
	if len(p.namedEnvFiles) == 0 {
		if len(p.storedEnvFile(f.Path, envFileForService, s.Name).Values) > 0 {
			p.fetchDeployedValues()
			return p.restoreDeployedEnvFile(p.storedEnvFile(f.Path, envFileForService, s.Name), p.shell, earlier)
		}
		if bool(f.Required) && p.deployed.service(toValidModelName(s.Name)) == nil {
			p.addError(keyPath{"services", s.Name, "env_file"}, "Write the copy's own values into a file, and add --env-file FILE.",
				"a copy does not read .env, which has the values of %s", p.copy.Source.System)
		}
		return nil
	}
	for _, path := range p.namedEnvFiles {
		file := p.readEnvFile(nil, path)
		earlier = p.parseEnvMarkingVariables(file, p.variables.project.Clone().Merge(given), earlier, nil).Merge(earlier)
	}
	return earlier
}

// KeepsDeployedBlock reports whether a partial deployment leaves a service of the model as it is, or leaves it out.
func (m *Model) KeepsDeployedBlock(service string) bool {
	return len(m.Selected) > 0 && m.project.deployed.service(service) != nil && !m.project.deployed.Down
}

// Credentials returns those of the model's secrets that are passwords or keys by their names, that have a login, or that come from a file.
func (m *Model) Credentials() map[string][]byte {
	all := map[string][]byte{}
	for pw, name := range m.secretNames {
		_, isDeclared := m.project.spec.Secrets[pw.name]
		if value, isUsed := m.Secrets[name]; isUsed && !state.IsSealedText(name) && (isDeclared || previews.IsCredentialName(pw.name) || previews.HasLogin(value)) {
			all[name] = []byte(value)
		}
	}
	return all
}
