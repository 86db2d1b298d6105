package compose

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

// A copy gets the variables of the files that git tracks, of --env-file and of -e. The passwords of its databases, and the variables that its source
// lists, get random values. Whatever else it needs is an error, because a name does not say what a variable is for.

// copyVariables is what loading has found out about the variables of a copy.
type copyVariables struct {
	fromShell      []string      // the names that -e has given, now or in an earlier deployment
	withheld       types.Mapping // the rest of the shell
	set            types.Mapping // the project's variables, without the random ones
	logins         map[string]bool
	random         []string
	randomSecrets  map[string]string // by their names in the Compose files
	missing        []string
	firstMissingAt config.Range
	// untracked has the values that did not come from git, and so may be those of the source.
	untracked map[string]bool
}

// shellOf returns the shell's variables that a project gets.
func (p *Project) shellOf(opts Options) types.Mapping {
	shell, named := types.NewMapping(opts.Environ), slices.Clone(p.deployed.FromShell)
	for _, entry := range opts.Passed {
		name, value, hasValue := strings.Cut(entry, "=")
		if named = append(named, name); hasValue {
			shell[name] = value
		}
	}
	if p.copy == nil {
		return shell
	}
	v := &p.copyVariables
	v.fromShell, v.withheld, v.untracked = slices.Compact(slices.Sorted(slices.Values(named))), types.Mapping{}, map[string]bool{}
	maps.DeleteFunc(shell, func(name, value string) bool {
		if strings.HasPrefix(name, "COMPOSE_") || slices.Contains(named, name) {
			v.untracked[value] = true
			return false
		}
		v.withheld[name] = value
		return true
	})
	return shell
}

// findLoginVariables returns the variables from which the Compose files make the passwords of databases.
func (p *Project) findLoginVariables() map[string]bool {
	found := map[string]bool{}
	add := func(text string) {
		for _, reference := range variableReferencePattern().FindAllStringSubmatch(text, -1) {
			if name := reference[1] + reference[2]; name != "" && reference[3] == "" { // a default is a value that git tracks
				found[name] = true
			}
		}
	}
	for _, doc := range p.docs.all {
		for _, s := range p.docs.serviceNodes(doc) {
			for name, entry := range p.docs.entriesOf(p.docs.valueAtSteps(s, "environment")) {
				if !database.TakesPasswordFrom(name) {
					continue
				}
				if add(entry.value.Value); entry.value.Tag == "!!null" || entry.value.Value == name {
					found[name] = true
				}
			}
			add(wordAfter(database.PasswordOption, p.docs.valueAtSteps(s, "command")))
		}
	}
	return found
}

func wordAfter(option string, command *yaml.Node) string {
	var words []string
	for _, item := range yamlItems(command) {
		words = append(words, strings.Fields(item.Value)...)
	}
	if i := slices.Index(words, option); i >= 0 && i+1 < len(words) {
		return words[i+1]
	}
	return ""
}

// addRandomVariables adds the random values of a copy to the marked variables of its shell. One that the source lists replaces a default in git.
func (p *Project) addRandomVariables(shell types.Mapping) {
	if p.copy == nil {
		return
	}
	v := &p.copyVariables
	v.logins = p.findLoginVariables()
	for _, name := range slices.Concat(p.copy.Source.Generate, state.SortedKeys(v.logins)) {
		_, isSet := v.set[name]
		_, isInShell := shell[name]
		isFromGit := len(p.namedEnvFiles) == 0 && !p.fromCluster
		if !isInShell && (!isSet || isFromGit && slices.Contains(p.copy.Source.Generate, name)) {
			shell[name] = p.randomValue(name)
		}
	}
}

// randomValue returns a marked value, which later deployments find among the deployed values of the shell.
func (p *Project) randomValue(name string) string {
	p.variables.used[name] = true
	if _, isDeployed := p.deployed.Shell[name]; isDeployed {
		p.fetchDeployedValues()
		return p.variables.mark("", name, p.restoreDeployedValue(p.deployed.Shell[name], nil))
	}
	p.copyVariables.random = append(p.copyVariables.random, name)
	return p.variables.mark("", name, rand.Text()+rand.Text())
}

// standInForMissing notes a variable that a copy needs and lacks. The value lets the loader go on, so that one error can name all of them.
func (p *Project) standInForMissing(name string, where func() config.Range) (value string, ok bool) {
	v := &p.copyVariables
	if p.copy == nil || len(v.missing) >= maxDiagnostics {
		return "", false
	}
	if _, isNeeded := p.references(name); !isNeeded {
		return "", false
	}
	if len(v.missing) == 0 {
		v.firstMissingAt = where()
	}
	if !slices.Contains(v.missing, name) {
		v.missing = append(v.missing, name)
	}
	return "1", true
}

// hintForVariables prints both ways to give a copy variables.
func (p *Project) hintForVariables(names []string) string {
	return "Write the copy's own values into a file, and add --env-file FILE:\n  " + strings.Join(names, "=\n  ") + "=\n" +
		"-e NAME passes a variable of your shell. For random values, add those names at the top level, and deploy " + p.copy.Source.System + " first:\n" +
		"  x-isonomia: {previews: {generate: [NAME]}}"
}

// reportMissingVariables reports whether a copy lacks variables.
func (p *Project) reportMissingVariables() bool {
	names := slices.Sorted(slices.Values(p.copyVariables.missing))
	if len(names) > 0 {
		p.addDiagnostic(config.SeverityError, p.copyVariables.firstMissingAt, p.hintForVariables(names), "the copy has no value for "+strings.Join(names, ", "))
	}
	return len(names) > 0
}

// checkShellOfCopy refuses a variable of the shell that Docker would have used. It may be production's key, or the tag that the user means to try.
func (t *translator) checkShellOfCopy() {
	p := t.project
	used := p.usedVariables()
	for _, name := range state.SortedKeys(p.copyVariables.withheld) {
		own, isSet := p.spec.Environment[name]
		_, isRandom := p.shell[name]
		if used[name] && !isRandom && own != p.copyVariables.withheld[name] && (!isSet || len(p.namedEnvFiles) == 0) {
			t.addError(nil, "To pass it, add -e "+name+". Otherwise unset it for this command.", "%s is set in your shell, from which a copy gets nothing unasked", name)
		}
	}
}

// describeVariablesOfCopy adds the lines of the plan that say where a copy's values come from.
func (t *translator) describeVariablesOfCopy() {
	p := t.project
	var origins []string
	for _, file := range p.loadedEnvFiles {
		if name := p.storedPathKey(file.path); !p.isReplacedEnvFile(file) && !slices.Contains(origins, name) {
			origins = append(origins, name)
		}
	}
	for _, name := range p.copyVariables.fromShell {
		origins = append(origins, "-e "+name)
	}
	if len(origins) > 0 {
		t.addNote("the copy gets the variables of %s", strings.Join(origins, ", "))
	}
	if random := p.copyVariables.random; len(random) > 0 {
		t.addNote("the copy gets random values for %s", strings.Join(random, ", "))
	}
}

func (p *Project) isReplacedEnvFile(file loadedEnvFile) bool {
	return file.use == envFileForService && p.replacesFile(file.path)
}

// replacesFile reports whether a copy does without an env file or the file of a secret, which git does not track.
func (p *Project) replacesFile(file string) bool {
	return p.copyFiles != nil && (!isFile(file) || p.copyFiles.withholdsValues(file))
}

// inPlaceOfEnvFile returns what a service of a copy gets for such a file: the files of --env-file, or else what it got last time. The source's list adds
// random values.
func (p *Project) inPlaceOfEnvFile(s *types.ServiceConfig, f types.EnvFile, given, earlier types.Mapping) types.Mapping {
	random := types.Mapping{}
	for _, name := range p.copy.Source.Generate {
		if value, isSet := p.shell[name]; isSet {
			random[name] = value
		}
	}
	switch {
	case len(p.namedEnvFiles) > 0:
		for _, path := range p.namedEnvFiles {
			earlier = p.parseEnvMarkingVariables(p.readEnvFile(nil, path), p.variables.project.Clone().Merge(given), earlier, nil).Merge(earlier)
		}
	case len(p.storedEnvFile(f.Path, envFileForService, s.Name).Values) > 0:
		p.fetchDeployedValues()
		earlier = p.restoreDeployedEnvFile(p.storedEnvFile(f.Path, envFileForService, s.Name), p.shell, earlier)
	case !bool(f.Required) || p.deployed.service(toValidModelName(s.Name)) != nil:
		return nil
	default:
		p.refuseEnvFile(s, f.Path)
	}
	return random.Merge(earlier)
}

func (p *Project) refuseEnvFile(s *types.ServiceConfig, file string) {
	text, _ := readTextFile(file) // a missing file has no names to offer
	values, _ := dotenv.UnmarshalBytesWithLookup(text, func(string) (string, bool) { return "", true })
	names := slices.DeleteFunc(state.SortedKeys(values), func(name string) bool {
		return !state.ValidSecret(name) || slices.Contains(p.copy.Source.Generate, name)
	})
	if len(names) == 0 {
		names = []string{"NAME"}
	}
	p.addError(keyPath{"services", s.Name, "env_file"}, p.hintForVariables(names), notTrackedMessage, p.storedPathKey(file))
}

// isLoginSecret reports whether a database reads its password from a secret of the Compose files.
func (p *Project) isLoginSecret(name string) bool {
	for _, s := range p.spec.Services {
		for variable, value := range s.Environment.ToMapping() {
			isMounted := func(ref types.ServiceSecretConfig) bool {
				return ref.Source == name && secretTarget(types.FileReferenceConfig(ref)) == path.Clean(value)
			}
			if base, namesFile := strings.CutSuffix(variable, "_FILE"); namesFile && database.TakesPasswordFrom(base) && slices.ContainsFunc(s.Secrets, isMounted) {
				return true
			}
		}
	}
	return false
}

// addRandomSecrets gives random values to the secrets that a copy lacks, if they are logins or listed.
func (p *Project) addRandomSecrets() {
	if p.copy == nil {
		return
	}
	p.copyVariables.randomSecrets = map[string]string{}
	for _, name := range state.SortedKeys(p.spec.Secrets) {
		s := p.spec.Secrets[name]
		variable := cmp.Or(s.Environment, name)
		file, isLost := p.lost.ofProject[variable]
		lacks := s.File == "" && (s.Content == "" || isLost && file == "") || s.File != "" && p.replacesFile(s.File)
		if !bool(s.External) && lacks && (p.isLoginSecret(name) || slices.Contains(p.copy.Source.Generate, name)) {
			delete(p.lost.ofProject, variable)
			if p.variables.used[variable] = true; p.shell[variable] == "" {
				p.shell[variable] = p.randomValue(variable)
			}
			p.copyVariables.randomSecrets[name] = p.variables.revealPasswords(p.shell[variable])
		}
	}
}

// withListedVariables replaces those of a service's marked variables that the source of a copy lists, wherever git has a value for them.
func (p *Project) withListedVariables(env types.Mapping) types.Mapping {
	for name := range env {
		if value, isSet := p.shell[name]; p.copy != nil && isSet && slices.Contains(p.copy.Source.Generate, name) {
			env[name] = value
		}
	}
	return env
}

// Credentials returns those secrets of a copy that do not come from git, and that are known to be passwords or keys.
func (m *Model) Credentials(ctx context.Context) map[string][]byte {
	p, all := m.project, map[string][]byte{}
	untracked := maps.Clone(p.copyVariables.untracked)
	for _, file := range p.loadedEnvFiles {
		if !ignore.IsTracked(ctx, file.path) {
			for _, value := range p.variables.revealAll(file.values) {
				untracked[value] = true
			}
		}
	}
	for pw, name := range m.secretNames {
		declared, isDeclared := p.spec.Secrets[pw.name]
		value, isUsed := m.Secrets[name]
		isCredential := isDeclared || p.copyVariables.logins[pw.name] || database.TakesPasswordFrom(pw.name) || slices.Contains(p.copy.Source.Generate, pw.name) || previews.HasLogin(value)
		isUntracked := untracked[value] || declared.File != "" && !ignore.IsTracked(ctx, declared.File)
		if isUsed && !state.IsSealedText(name) && isCredential && isUntracked {
			all[name] = []byte(value)
		}
	}
	return all
}
