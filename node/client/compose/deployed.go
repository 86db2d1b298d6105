package compose

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A variable or file that the last deployment had, but that is missing in the local checkout, keeps its deployed value. This file implements that
// rule for variables, and deployed_paths.go for files.

// Deployed is the last deployment of a project.
type Deployed struct {
	api.DeployedProject
	// Secret returns the current value of one of the system's secrets, or "" if there is no such secret. It is called only for a value that neither
	// the map Secrets nor the stored project has.
	Secret func(name string) (string, error)
	// Whole fetches the complete stored project. It is set only if the field Project holds just an outline, without the values of variables.
	// It may also add to the map Secrets.
	Whole func() (*api.Project, error)
	// Differing returns the present versions of those of the secrets that have another value in the cluster. It may be nil.
	Differing func(secrets map[string]string) (map[string]uint64, error)

	// The methods tree and config parse the model on first use.
	parsedTree  *element
	parsed      *config.Model
	parseErrors config.Diagnostics
}

// lastDeployment is a Deployed with its stored inputs decoded. The zero value means that the project was never deployed.
type lastDeployment struct {
	Deployed
	storedTranslationInputs
}

func (p *Project) setLastDeployment(d *Deployed) {
	if d == nil {
		return
	}
	if d.Source != nil {
		p.copy = &Copy{System: d.System, Source: *d.Source}
	}
	if d.Model == "" {
		return
	}
	p.deployed.Deployed = *d
	if d.Project == nil || len(d.Project.Inputs) == 0 {
		return
	}
	if err := json.Unmarshal(d.Project.Inputs, &p.deployed.storedTranslationInputs); err != nil {
		p.addDiagnostic(config.SeverityWarning, config.Range{}, "", fmt.Sprintf("the variables of generation %d cannot be read: %v", d.Generation, err))
	}
}

// fetchDeployedValues replaces the stored project's outline with the complete project. Call it only if the checkout lacks something.
func (p *Project) fetchDeployedValues() {
	d := p.deployed.Deployed
	if d.Whole == nil || d.Project == nil {
		return
	}
	p.deployed.Whole = nil
	whole, err := d.Whole()
	if err == nil && whole == nil {
		err = errors.New("the cluster does not have them any more")
	}
	if err != nil { // fail, because continuing would deploy the variables with empty values
		p.addError(nil, "Try again.", "the variables of generation %d cannot be read: %v", d.Generation, err)
		return
	}
	d.Project, d.Whole = whole, nil
	name := p.deployed.Name
	p.deployed = lastDeployment{}
	p.setLastDeployment(&d)
	p.deployed.Name = name
}

func (in *storedTranslationInputs) replacePasswords(value valueWithPasswordRefs, with func(storedPassword) string) string {
	return storedPasswordPattern().ReplaceAllStringFunc(string(value), func(token string) string {
		i, _ := strconv.Atoi(strings.Trim(token, "\x00")) // the pattern matches only valid integers
		if i >= len(in.Passwords) {
			return ""
		}
		return with(in.Passwords[i])
	})
}

// restoreDeployedValue returns a deployed value, marked. If it is made of the project's variables, the shell's values of those win.
func (p *Project) restoreDeployedValue(value valueWithPasswordRefs, shell types.Mapping) string {
	return p.deployed.replacePasswords(value, func(stored storedPassword) string {
		pw := password{stored.Scope, stored.Name, string(stored.Value)}
		if own, isSet := shell[stored.Name]; isSet && stored.Scope == "" {
			return p.variables.mark("", stored.Name, own)
		}
		if present, isKnown := p.deployed.Secrets[stored.Secret]; isKnown {
			pw.value = strings.TrimRight(string(present), "\r\n")
		} else if pw.value == "" && stored.Secret != "" {
			pw.value = p.deployedSecret(stored.Secret)
		}
		if pw.value == "" {
			p.addError(nil, "Set "+stored.Name+", or restore the file that defines this variable.", "the secret %s of the last deployment does not exist any more", stored.Secret)
		}
		return p.variables.addPassword(pw)
	})
}

func (p *Project) deployedSecret(name string) string {
	if value, known := p.secrets[name]; known {
		return value
	}
	value, err := p.deployed.Secret(name)
	if err != nil { // fail, because continuing would overwrite the deployed password
		p.addError(nil, "Try again.", "the secret %s cannot be read: %v", name, err)
	}
	p.secrets[name] = strings.TrimRight(value, "\r\n")
	return p.secrets[name]
}

// isFileMissingLocally reports whether a file of the project is missing locally. For a project loaded from the cluster, every file counts as missing, so that a
// stored project cannot make the CLI upload arbitrary local files.
func (p *Project) isFileMissingLocally(path string) bool {
	_, err := os.Stat(path)
	return p.fromCluster || os.IsNotExist(err)
}

// deployedEnvFile returns the deployed variables of an env file that is missing locally. service is "" unless use is envFileForService.
func (p *Project) deployedEnvFile(path string, use envFileUse, service string) (kept storedEnvFile, ok bool) {
	if !p.isFileMissingLocally(path) {
		return kept, false
	}
	isThisFile := func(file storedEnvFile) bool { return file.Path == p.storedPathKey(path) && file.Use == use }
	if slices.ContainsFunc(p.deployed.EnvFiles, func(file storedEnvFile) bool { return isThisFile(file) && len(file.Values) > 0 }) {
		p.fetchDeployedValues()
	}
	for _, file := range p.deployed.EnvFiles {
		if isThisFile(file) && (!ok || file.Service == service) { // a new service gets the values that another service had from this file
			kept, ok = file, true
		}
	}
	if ok && !p.fromCluster && len(kept.Values) > 0 {
		p.addDiagnostic(config.SeverityWarning, config.Range{}, "Restore the env file. To remove a variable, write NAME= into it.",
			fmt.Sprintf("the env file %s is missing here, so its variables keep the values that were deployed in generation %d", kept.Path, p.deployed.Generation))
	}
	return kept, ok
}

// withMissingEnvFiles adds the last deployment's project env files that are missing locally, unless the command line names env files.
func (p *Project) withMissingEnvFiles(files []string, named bool) []string {
	if named && !p.fromCluster {
		return files
	}
	var all []string
	for _, file := range p.deployed.EnvFiles {
		path := resolvePath(p.Dir, filepath.FromSlash(file.Path))
		if file.Use == envFileForProject && p.isFileMissingLocally(path) {
			all = append(all, path)
		}
	}
	if named {
		return append(all, files...)
	}
	return append(files, all...)
}

// warnOfMissingOverride warns if the last deployment had an override file and this checkout has none. Its settings are not kept, because deleting the
// file is the usual way to remove them.
func (p *Project) warnOfMissingOverride() {
	if p.fromCluster || p.deployed.Project == nil {
		return
	}
	for _, name := range p.deployed.Project.Main {
		if slices.Contains(overrideFileNames, name) && firstExistingFile(p.Dir, overrideFileNames) == "" {
			p.addDiagnostic(config.SeverityWarning, config.Range{}, "To keep these settings, get the file back from the cluster with the command config show.",
				fmt.Sprintf("the override file %s is missing here, so the settings that it added to generation %d no longer apply", name, p.deployed.Generation))
		}
	}
}

// restoreDeployedEnvFile returns the variables in earlier, plus those that one env file had in the last deployment. It does not modify earlier.
func (p *Project) restoreDeployedEnvFile(file storedEnvFile, shell, earlier types.Mapping) types.Mapping {
	env, others := earlier.Clone(), shell.Clone()
	for _, name := range state.SortedKeys(file.Values) {
		delete(others, name) // the shell overrides the variables that a value refers to, and not the value itself
		env[name] = p.variables.mark(scopeOfEnvFile(file.Path, file.Service), name, p.restoreDeployedValue(file.Values[name], others))
		if own, isSet := shell[name]; isSet {
			others[name] = own
		}
		p.variables.used[name] = true // count the variable as used, because other variables of the file may have been derived from it
	}
	return env
}

// projectVariables returns the variables of the shell and of the project's own env files.
func (in *storedTranslationInputs) projectVariables() valuesWithPasswordRefs {
	all := valuesWithPasswordRefs{}
	for _, file := range in.EnvFiles {
		if file.Use == envFileForProject {
			maps.Copy(all, file.Values)
		}
	}
	maps.Copy(all, in.Shell)
	return all
}

// checkNoPasswordIsEmptied fails if an unset variable would erase a password that an earlier release deployed. That release stored no variables, so
// an unset variable can keep its value only if a secret has the same name.
func (t *translator) checkNoPasswordIsEmptied(s *service, variable string) {
	d, at := &t.project.deployed, s.at.withKeys("environment", variable)
	written := t.docs.exactNode(at)
	if d.Project != nil || d.Model == "" || written == nil || t.variables.hasToken(t.project.markedEnvironments[s.Name][variable]) {
		return
	}
	for _, name := range variablesWithoutDefault(written.Value) {
		if t.variables.unset[name] && len(d.secretsOfVariable(variable)) > 0 {
			t.addError(at, "Deploy once from the checkout that has the .env file; from then on the cluster keeps the values. To make the variable empty, write "+name+"= into .env.",
				"the variable %s is not set, so %s would lose its deployed password", name, variable)
		}
	}
}

// deployedIncludeVariable returns the deployed value of a variable that was set only by an included project's env file, which is now missing
// or has lost it.
func (p *Project) deployedIncludeVariable(name string) (value string, ok bool) {
	for _, path := range p.includedEnvFiles {
		file, kept := p.deployedEnvFile(path, envFileForInclude, "")
		next, has := "", false
		if !kept {
			next, has = p.lostIncludeVariable(path, name)
		} else if stored, wasSet := file.Values[name]; wasSet {
			next, has = p.variables.revealPasswords(p.restoreDeployedValue(stored, nil)), true
		}
		if !has || p.fromCluster { // for a project from the cluster, the loader has already read these env files
			continue
		}
		if ok && next != value {
			p.addError(nil, "Restore the missing env files, or run isonomia up --system NAME outside this directory.", "the missing env files of several included projects had different values for %s", name)
		}
		value, ok = cmp.Or(value, next), true
	}
	return value, ok
}

// replaceMissingEnvFiles returns a YAML file's text with /dev/null in place of the missing env files of its includes, which the loader would reject.
// The loader skips /dev/null on every operating system, and deployedIncludeVariable then supplies the variables.
func (p *Project) replaceMissingEnvFiles(file string, text []byte) []byte {
	nodes := p.missingIncludeEnvs[file]
	if len(nodes) == 0 {
		return text
	}
	lines := strings.Split(string(text), "\n")
	for _, n := range slices.Backward(nodes) { // go backwards, because a replacement shifts the columns after it
		if n.Line > len(lines) {
			continue
		}
		line := []rune(lines[n.Line-1])
		start := min(n.Column-1, len(line))
		lines[n.Line-1] = string(line[:start]) + strings.Replace(string(line[start:]), n.Value, "/dev/null", 1)
	}
	return []byte(strings.Join(lines, "\n"))
}

// readIncludedEnvFiles reads the env files of included projects. The Compose loader reads them too, but does not return their variables.
func (p *Project) readIncludedEnvFiles() (all []loadedEnvFile) {
	for _, path := range p.includedEnvFiles {
		file := loadedEnvFile{path: path, use: envFileForInclude}
		if kept, ok := p.deployedEnvFile(path, envFileForInclude, ""); ok {
			file.values = p.restoreDeployedEnvFile(kept, nil, types.Mapping{})
		} else if text, err := readTextFile(path); err == nil && !p.fromCluster {
			file.values = p.parseEnv(envFile{path: path, text: text}, p.spec.Environment, nil, nil).Merge(p.lost.ofIncludes[path])
			for name, value := range file.values {
				file.values[name] = p.variables.mark("", name, p.variables.revealPasswords(value))
			}
		} else {
			continue
		}
		all = append(all, file)
	}
	return all
}
