package compose

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var plainVariablePattern = startup.LazyRegexp(`\$\$|\$(\w+)|\$\{(\w+)\}`)

// password is a value that must not appear in the model: that of any variable or Compose secret. If value is empty, it refers to an external secret
// that the cluster already has.
type password struct{ scope, name, value string }

// variableTracker finds out where in a text a variable was substituted, so that the variable can be one secret wherever it is used. Beside each real
// text it keeps a marked one, which has a random token in place of each variable's value. Equal text elsewhere is left alone.
type variableTracker struct {
	tokenPrefix  string
	token        *regexp.Regexp
	passwords    []password
	indexes      map[password]int
	project      types.Mapping       // the project's variables, marked
	marked       map[string][]string // for each text of the YAML files, its marked forms; an included project may have other variables
	expanded     int                 // the total bytes that variables have expanded to
	fromEnvFiles int                 // how many variables all services have got from env files
	used         map[string]bool     // the variables that were looked up
	unset        map[string]bool     // the variables that the YAML files use, but that have no value
}

func newVariableTracker() *variableTracker {
	mark := "secret" + strings.ToLower(rand.Text())
	return &variableTracker{tokenPrefix: mark, indexes: map[password]int{}, marked: map[string][]string{}, used: map[string]bool{}, unset: map[string]bool{},
		token: regexp.MustCompile(mark + `(\d+)x`)}
}

func (v *variableTracker) hasToken(text string) bool { return strings.Contains(text, v.tokenPrefix) }

// mark returns the token for a variable. A value that is made of other variables keeps their tokens, so that it follows their secrets.
func (v *variableTracker) mark(scope, name, value string) string {
	if v.hasToken(value) {
		return value
	}
	return v.placeholderForPassword(scope, name, value)
}

// markProjectVariable returns the marked form of a variable that the Compose loader has resolved, perhaps from an included project's env file.
func (v *variableTracker) markProjectVariable(name, value string) string {
	if marked := v.project[name]; v.revealPasswords(marked) == value {
		return marked
	}
	return v.mark("", name, value)
}

// markedForm returns the marked form of a text of the YAML files, which the Compose loader has expanded to value.
func (v *variableTracker) markedForm(written, value string) (marked string, ok bool) {
	for _, marked := range v.marked[written] {
		if v.revealPasswords(marked) == value {
			return marked, true
		}
	}
	return value, false
}

func (v *variableTracker) revealAll(marked types.Mapping) types.Mapping {
	values := make(types.Mapping, len(marked))
	for name, value := range marked {
		values[name] = v.revealPasswords(value)
	}
	return values
}

// placeholderForPassword returns a placeholder token for a password. Trailing newlines stay outside the token, because a node strips them from secrets.
func (v *variableTracker) placeholderForPassword(scope, name, value string) string {
	value = v.revealPasswords(value)
	pw := password{scope, name, strings.TrimRight(value, "\r\n")}
	if pw.value == "" {
		return value
	}
	return v.addPassword(pw) + value[len(pw.value):]
}

func (v *variableTracker) addPassword(pw password) (token string) {
	i, known := v.indexes[pw]
	if !known {
		i, v.passwords = len(v.passwords), append(v.passwords, pw)
		v.indexes[pw] = i
	}
	return fmt.Sprintf("%s%dx", v.tokenPrefix, i)
}

func (v *variableTracker) passwordForToken(token string) password {
	i, _ := strconv.Atoi(token[len(v.tokenPrefix) : len(token)-1]) // the pattern matches only valid integers
	return v.passwords[i]
}

func (v *variableTracker) revealPasswords(text string) string {
	if !v.hasToken(text) {
		return text
	}
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return v.passwordForToken(token).value })
}

// replaceTokensWithVariableNames replaces each password token with ${NAME}, for use in messages.
func (v *variableTracker) replaceTokensWithVariableNames(text string) string {
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return "${" + v.passwordForToken(token).name + "}" })
}

// substituteVariables expands variables for the Compose loader, and remembers the marked form of the result.
func (p *Project) substituteVariables(text string, lookup template.Mapping) (string, error) {
	if !strings.Contains(text, "$") {
		return text, nil
	}
	where := func() config.Range { return p.docs.findValuePosition(func(value string) bool { return value == text }) }
	if !p.checkDefaultsPerLine(text, where) {
		return "", errAlreadyReported
	}
	v, unset := p.variables, map[string]bool{}
	marked, err := template.Substitute(text, func(name string) (string, bool) {
		value, ok := lookup(name)
		if !ok {
			value, ok = p.deployedIncludeVariable(name)
		}
		if !ok {
			value, ok = p.standInForMissing(name, where)
		}
		if !ok && p.standsInForVariables {
			value, ok = p.standInFor(name, text)
		}
		unset[name] = !ok
		v.used[name] = true
		return v.markProjectVariable(name, p.enforceExpansionLimit(v.revealPasswords(value), where)), ok
	})
	if err != nil && v.hasToken(err.Error()) { // as in ${A:?$B}
		err = errors.New(v.replaceTokensWithVariableNames(err.Error()))
	}
	if !slices.Contains(v.marked[text], marked) {
		v.marked[text] = append(v.marked[text], marked)
	}
	out := v.revealPasswords(marked)
	for _, name := range variablesWithoutDefault(text) {
		p.variables.unset[name] = unset[name]
		if unset[name] && len(p.emptyVariables) < maxDiagnostics {
			p.warnOfEmptyVariable(where(), name)
		}
	}
	p.docs.interpolated[text] = out
	return out, err
}

func variablesWithoutDefault(text string) (names []string) {
	for _, found := range plainVariablePattern().FindAllStringSubmatch(text, -1) {
		names = append(names, found[1]+found[2])
	}
	return names
}

// projectVariables returns the project's variables, marked if requested. The shell's variables override those of env files.
func (p *Project) projectVariables(opts Options, marked bool) types.Mapping {
	shell, env := p.shellOf(opts), types.Mapping{}
	for name, value := range shell {
		if marked {
			shell[name] = p.variables.mark("", name, value)
		}
	}
	if p.fromCluster {
		shell = p.restoreDeployedEnvFile(storedEnvFile{Values: p.deployed.Shell}, nil, shell)
	}
	if marked {
		p.addRandomVariables(shell)
	}
	for _, path := range opts.EnvFiles {
		before := env
		isNewFile := p.fromCluster && slices.Contains(p.namedEnvFiles, path)
		if kept, ok := p.deployedEnvFile(path, envFileForProject, ""); ok && !isNewFile {
			env = p.restoreDeployedEnvFile(kept, shell, env)
		} else if file := p.readEnvFile(nil, path); isNewFile { // it overrides all stored variables, and is not recorded as a project file
			given := p.parseEnvMarkingVariables(file, nil, env.Clone(), shell)
			maps.Copy(shell, given)
			maps.Copy(p.givenVariables, given)
			continue
		} else if marked {
			env = p.parseEnvMarkingVariables(file, shell, env, nil).Merge(env)
		} else {
			env = p.parseEnv(file, shell, env, nil).Merge(env)
		}
		if marked {
			p.loadedEnvFiles = append(p.loadedEnvFiles, loadedEnvFile{path: absPath(path), use: envFileForProject, values: changedValues(before, env)})
		}
	}
	if p.shell = shell; marked {
		return p.withLostProjectVariables(shell.Clone().Merge(env))
	}
	return p.variables.revealAll(shell.Merge(env))
}

func changedValues(before, after types.Mapping) types.Mapping {
	changed := after.Clone()
	maps.DeleteFunc(changed, func(name, value string) bool {
		earlier, wasSet := before[name]
		return wasSet && earlier == value
	})
	return changed
}

type envFile struct {
	path  string
	text  []byte
	scope string // the prefix for the names of the file's secrets
	raw   bool   // the env_file entry has "format: raw", so quotes and variables are not interpreted
}

func (p *Project) readEnvFile(at keyPath, path string) envFile {
	text, err := readTextFile(path)
	if err != nil {
		p.addError(at, "", "%v", err)
	}
	p.envFiles = append(p.envFiles, absPath(path))
	return envFile{path: path, text: text}
}

// parseEnv returns the variables of an env file. The variables that they refer to come from outer, then from the file, then from earlier files, and
// then from fallback. Its messages never quote the file, which may contain passwords.
func (p *Project) parseEnv(file envFile, outer, earlier, fallback types.Mapping) types.Mapping {
	env, unset := types.Mapping{}, map[string]bool{}
	lines := strings.Split(string(file.text), "\n")
	if file.raw {
		for _, line := range lines {
			if name, value, ok := strings.Cut(strings.TrimLeft(line, " \t"), "="); ok && !strings.HasPrefix(name, "#") {
				env[name] = value
			} else if value, ok := outer[name]; ok {
				env[name] = value
				p.variables.used[name] = true
			}
		}
		return env
	}
	where := func() config.Range { return startOfFile(file.path) }
	if !p.checkDefaultsPerLine(string(file.text), where) {
		return env
	}
	err := dotenv.ParseWithFormat(bytes.NewReader(file.text), "", env, func(name string) (string, bool) {
		value, ok := firstValue(name, outer, env, earlier, fallback)
		if !ok {
			value, ok = p.lostProjectVariable(name)
		}
		unset[name] = unset[name] || !ok
		p.variables.used[name] = true
		return p.enforceExpansionLimit(value, where), ok
	}, "")
	if err != nil {
		p.reportEnvError(file.path, lines, err)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, "#") && slices.ContainsFunc(variablesWithoutDefault(line), func(name string) bool { return unset[name] }) {
			p.warnOfUnsetVariable(config.Range{File: file.path, Line: i + 1, Column: 1}, "If the dollar sign is part of the value, put the value in single quotes.",
				"this line uses a variable that is not set")
		}
	}
	return env
}

func firstValue(name string, sources ...types.Mapping) (value string, ok bool) {
	for _, source := range sources {
		if value, ok = source[name]; ok {
			break
		}
	}
	return value, ok
}

// parseEnvMarkingVariables is like parseEnv, but returns marked values. A second pass puts the tokens into values that are made of other variables.
func (p *Project) parseEnvMarkingVariables(file envFile, outer, earlier, fallback types.Mapping) types.Mapping {
	v, env := p.variables, p.parseEnv(file, outer, earlier, fallback)
	if v.expanded > maxExpandedBytes {
		return types.Mapping{}
	}
	again := env
	if bytes.Contains(file.text, []byte("$")) {
		tokens := types.Mapping{}
		for name, value := range env {
			tokens[name] = v.mark(file.scope, name, value)
		}
		again = p.parseEnv(file, outer.Clone().Merge(tokens), earlier, fallback)
		for range maxVariableNesting { // each pass lets the tokens through one more variable
			for name, value := range again {
				if v.revealPasswords(value) == v.revealPasswords(env[name]) {
					tokens[name] = v.mark(file.scope, name, value)
				}
			}
			again = p.parseEnv(file, outer.Clone().Merge(tokens), earlier, fallback)
		}
	}
	for name, value := range env {
		if v.revealPasswords(again[name]) == v.revealPasswords(value) {
			env[name] = v.mark(file.scope, name, again[name])
		} else { // the value uses a variable that a later line redefines
			env[name] = v.placeholderForPassword(file.scope, name, value)
		}
	}
	return env
}

// maxVariableNesting is through how many other variables of its env file a value follows a variable's secret.
const maxVariableNesting = 2

// serviceEnvironment returns a service's marked variables from its env_file and environment keys; environment takes precedence.
func (p *Project) serviceEnvironment(s *types.ServiceConfig) types.Mapping {
	at, given, env := keyPath{"services", s.Name}, s.Environment.ToMapping(), types.Mapping{}
	for name, value := range given {
		given[name] = p.markEntry(at.withKeys("environment"), name, value)
	}
	for _, f := range s.EnvFiles {
		if p.variables.fromEnvFiles > maxServiceVariables {
			break
		}
		before := env
		if env = p.readServiceEnvFile(s, f, given, env); env == nil {
			env = before
			continue
		}
		p.loadedEnvFiles = append(p.loadedEnvFiles, loadedEnvFile{path: f.Path, use: envFileForService, service: s.Name, values: changedValues(before, env)})
		if p.variables.fromEnvFiles += len(env) - len(before); p.variables.fromEnvFiles > maxServiceVariables {
			p.addError(at.withKeys("env_file"), "Give each service an env file with only the variables that it needs.", "the services get more than %d variables from env files", maxServiceVariables)
		}
	}
	p.keepLostServiceVariables(s, env)
	maps.DeleteFunc(env, func(name, _ string) bool { _, overridden := s.Environment[name]; return overridden })
	return p.withListedVariables(given.Merge(env))
}

// readServiceEnvFile returns the variables in earlier plus those of one env_file entry, or nil if there is no such file.
func (p *Project) readServiceEnvFile(s *types.ServiceConfig, f types.EnvFile, given, earlier types.Mapping) types.Mapping {
	if p.replacesFile(f.Path) {
		return p.inPlaceOfEnvFile(s, f, given, earlier)
	}
	if !bool(f.Required) && !p.fromCluster && !isFile(f.Path) || p.standsInForEnvFile(f.Path) {
		return nil
	}
	switch kept, isKept := p.deployedEnvFile(f.Path, envFileForService, s.Name); {
	case isKept:
		p.envFiles, kept.Service = append(p.envFiles, f.Path), s.Name
		env := p.restoreDeployedEnvFile(kept, p.shell, earlier)
		if kept.Path == defaultEnvFile {
			maps.Copy(env, p.givenVariables)
		}
		return env
	case !p.fromCluster:
		return p.parseEnvMarkingVariables(p.serviceEnvFile(s, f), p.variables.project.Clone().Merge(given), earlier, nil).Merge(earlier)
	case p.storedPathKey(f.Path) == defaultEnvFile && len(p.givenVariables) > 0:
		return p.givenVariables.Clone().Merge(earlier)
	case bool(f.Required):
		p.addError(keyPath{"services", s.Name, "env_file"}, "Deploy from a checkout of the project that has this env file.", "the last deployment did not read %s, so the cluster has no copy of that env file", p.storedPathKey(f.Path))
	}
	return nil
}

// markEntry returns the marked value of one entry of a mapping or list such as environment. An entry without a value inherits the variable of its name.
func (p *Project) markEntry(at keyPath, name, value string) string {
	written := p.docs.exactNode(at.withKeys(name))
	if written == nil || written.Tag == "!!null" || written.Value == name && value != name {
		p.variables.used[name] = true
		return p.variables.markProjectVariable(name, value)
	}
	if marked, ok := p.variables.markedForm(written.Value, name+"="+value); ok && strings.HasPrefix(marked, name+"=") {
		return marked[len(name)+1:]
	}
	marked, _ := p.variables.markedForm(written.Value, value)
	return marked
}

// defaultEnvFile is the env file that a project reads unless the command line names others.
const defaultEnvFile = ".env"

// scopeOfEnvFile returns the prefix for the names of the secrets that hold the variables of a service's env file. All services share those of .env.
func scopeOfEnvFile(key, service string) string {
	if key == defaultEnvFile {
		return ""
	}
	return service
}

func (p *Project) serviceEnvFile(s *types.ServiceConfig, f types.EnvFile) envFile {
	at := keyPath{"services", s.Name, "env_file"}
	file := p.readEnvFile(at, f.Path)
	if file.raw = f.Format == "raw"; !file.raw && f.Format != "" {
		p.addError(at.withKeys("format"), "Write format: raw, or remove format.", "an env file cannot have the format %q", f.Format)
	}
	file.scope = scopeOfEnvFile(p.storedPathKey(f.Path), s.Name)
	return file
}

var invalidSecretCharPattern = startup.LazyRegexp(`^[^A-Za-z]+|[^\w-]+`)

// toValidSecretName converts name to a valid secret name, short enough to take a numeric suffix.
func toValidSecretName(name string) string {
	const room = 6
	if state.ValidSecret(name) && len(name) <= state.MaxNameLength-room {
		return name
	}
	if name = strings.Trim(invalidSecretCharPattern().ReplaceAllString(name, "-"), "-"); name == "" {
		return "value"
	}
	return name[:min(len(name), state.MaxNameLength-room)]
}
