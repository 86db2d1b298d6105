package compose

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// What a checkout lacks of the last deployment keeps its deployed value. This file has that rule for variables, and
// deployed_paths.go has it for files.

// Deployed is the last deployment of a project.
type Deployed struct {
	api.DeployedProject
	// Secret returns the present value of one of the system's secrets; "" if there is no such secret.
	Secret func(name string) (string, error)
	// Whole is set if Project is only an outline, which has no values. It returns the whole project.
	Whole func() (*api.Project, error)
}

// deployment is a Deployed with its inputs decoded. The zero value is that of a project that was never deployed.
type deployment struct {
	Deployed
	inputs
	parsed *config.Model // see bindsOf
}

func (p *Project) useDeployed(d *Deployed) {
	if d == nil {
		return
	}
	p.deployed.Deployed = *d
	if d.Project == nil || len(d.Project.Inputs) == 0 {
		return
	}
	if err := json.Unmarshal(d.Project.Inputs, &p.deployed.inputs); err != nil {
		p.add(config.SeverityWarning, config.Range{}, "", fmt.Sprintf("the variables of generation %d cannot be read: %v", d.Generation, err))
	}
}

// needDeployedValues replaces an outline by the whole project. Only something that is missing in the checkout is a reason for that.
func (p *Project) needDeployedValues() {
	d := p.deployed.Deployed
	if d.Whole == nil || d.Project == nil {
		return
	}
	p.deployed.Whole = nil
	whole, err := d.Whole()
	if err == nil && whole == nil {
		err = errors.New("the cluster does not have them any more")
	}
	if err != nil { // to go on would empty the variables
		p.fail(nil, "Try again.", "the variables of generation %d cannot be read: %v", d.Generation, err)
		return
	}
	d.Project, d.Whole = whole, nil
	p.deployed = deployment{}
	p.useDeployed(&d)
}

func (in *inputs) replacePasswords(value storedValue, with func(storedPassword) string) string {
	return storedToken().ReplaceAllStringFunc(string(value), func(token string) string {
		i, _ := strconv.Atoi(strings.Trim(token, "\x00")) // the pattern allows only what fits
		if i >= len(in.Passwords) {
			return ""
		}
		return with(in.Passwords[i])
	})
}

// restore returns a deployed value with tokens for its passwords. One that is a variable of the shell has the shell's value.
func (p *Project) restore(value storedValue, shell types.Mapping) string {
	return p.deployed.replacePasswords(value, func(stored storedPassword) string {
		pw := password{stored.Scope, stored.Name, string(stored.Value)}
		if own, isSet := shell[stored.Name]; isSet && stored.Scope == "" {
			return p.variables.conceal("", stored.Name, own)
		}
		if stored.Secret != "" {
			pw.value = p.deployedSecret(stored.Secret)
		}
		if pw.value == "" {
			p.fail(nil, "Set "+stored.Name+", or restore the file that defines this variable.", "the secret %s of the last deployment does not exist any more", stored.Secret)
		}
		return p.variables.add(pw)
	})
}

func (p *Project) deployedSecret(name string) string {
	if value, known := p.secrets[name]; known {
		return value
	}
	value, err := p.deployed.Secret(name)
	if err != nil { // to go on would replace the password
		p.fail(nil, "Try again.", "the secret %s cannot be read: %v", name, err)
	}
	p.secrets[name] = strings.TrimRight(value, "\r\n")
	return p.secrets[name]
}

// isMissing reports whether this machine lacks a file of the project. Without a checkout it lacks all, so that a stored
// project cannot make the command send other files of this machine.
func (p *Project) isMissing(path string) bool {
	_, err := os.Stat(path)
	return p.fromCluster || os.IsNotExist(err)
}

// keptEnvFile returns the deployed variables of an env file that is missing. service is "" unless use is forService.
func (p *Project) keptEnvFile(path string, use envFileUse, service string) (kept storedEnvFile, ok bool) {
	if !p.isMissing(path) {
		return kept, false
	}
	isThisFile := func(file storedEnvFile) bool { return file.Path == p.stored(path) && file.Use == use }
	if slices.ContainsFunc(p.deployed.EnvFiles, func(file storedEnvFile) bool { return isThisFile(file) && len(file.Values) > 0 }) {
		p.needDeployedValues()
	}
	for _, file := range p.deployed.EnvFiles {
		if isThisFile(file) && (!ok || file.Service == service) { // a new service takes those of another
			kept, ok = file, true
		}
	}
	if ok && !p.fromCluster && len(kept.Values) > 0 {
		p.add(config.SeverityWarning, config.Range{}, "To deploy without these variables, create the env file as an empty file.",
			fmt.Sprintf("the env file %s is missing here, so its variables keep the values that were deployed in generation %d", kept.Path, p.deployed.Generation))
	}
	return kept, ok
}

// withMissingEnvFiles adds the project's env files of the last deployment that are missing, unless the command names others.
func (p *Project) withMissingEnvFiles(files []string, named bool) []string {
	if named && !p.fromCluster {
		return files
	}
	var all []string
	for _, file := range p.deployed.EnvFiles {
		path := joined(p.Dir, filepath.FromSlash(file.Path))
		if file.Use == forProject && p.isMissing(path) {
			all = append(all, path)
		}
	}
	if named {
		return append(all, files...)
	}
	return append(files, all...)
}

// warnOfMissingOverride tells of an override file that a checkout lacks. Deleting that file is the usual way to end its settings,
// so they are not kept.
func (p *Project) warnOfMissingOverride() {
	if p.fromCluster || p.deployed.Project == nil {
		return
	}
	for _, name := range p.deployed.Project.Main {
		if slices.Contains(overrideNames, name) && firstIn(p.Dir, overrideNames) == "" {
			p.add(config.SeverityWarning, config.Range{}, "To keep these settings, get the file back from the cluster with the command config show.",
				fmt.Sprintf("the override file %s is missing here, so the settings that it added to generation %d no longer apply", name, p.deployed.Generation))
		}
	}
}

// restoreEnv returns earlier with the deployed variables of a file.
func (p *Project) restoreEnv(values storedValues, shell, earlier types.Mapping) types.Mapping {
	env := earlier.Clone()
	for _, name := range state.SortedKeys(values) {
		env[name] = p.restore(values[name], shell)
		p.variables.used[name] = true // other variables of the file may have been made from it
	}
	return env
}

var (
	secretReference = pattern(`\bsecret\.(\w+)[^\w-]`)
	anyReference    = pattern(`\$\$|\$(\w+)|\$\{(\w+)(:?[-+])?`)
)

// unsetSecrets returns the deployed values of the passwords that env lacks, and that the files use without a default.
func (p *Project) unsetSecrets(env types.Mapping) types.Mapping {
	texts := slices.Collect(maps.Values(p.Source.Files))
	required, optional := map[string]bool{}, map[string]bool{}
	for _, text := range texts {
		for _, found := range anyReference().FindAllSubmatch(text, -1) {
			if name := string(found[1]) + string(found[2]); len(found[3]) > 0 {
				optional[name] = true
			} else {
				required[name] = true
			}
		}
	}
	isLacking := func(name string) bool {
		word := regexp.MustCompile(`\b` + regexp.QuoteMeta(name) + `\b`) // environment and secrets can name a variable without a dollar sign
		_, isSet := env[name]
		return !isSet && (required[name] || !optional[name] && slices.ContainsFunc(texts, word.Match))
	}
	if slices.ContainsFunc(state.SortedKeys(p.deployed.projectVariables()), isLacking) {
		p.needDeployedValues()
	}
	kept := types.Mapping{}
	for name, value := range p.deployedPasswords(required) {
		if !isLacking(name) {
			continue
		}
		kept[name] = p.restore(value, nil)
		p.add(config.SeverityWarning, config.Range{}, "To make the variable empty, write "+name+"= into .env.", fmt.Sprintf("the variable %s is not set, so it keeps its deployed value", name))
	}
	return kept
}

// deployedPasswords returns the project's variables that were passwords in the last deployment.
func (p *Project) deployedPasswords(required map[string]bool) storedValues {
	d, all := &p.deployed, storedValues{}
	if d.Project == nil { // an earlier release has deployed it, and named each secret after its variable
		for _, found := range secretReference().FindAllStringSubmatch(d.Model, -1) {
			if name := found[1]; required[name] || d.setsSecret(name, name) {
				d.Passwords = append(d.Passwords, storedPassword{Name: name, Secret: name})
				all[name] = storedValue(fmt.Sprintf("\x00%d\x00", len(d.Passwords)-1))
			}
		}
		return all
	}
	all = d.projectVariables()
	maps.DeleteFunc(all, func(name string, value storedValue) bool {
		return !storedToken().MatchString(string(value)) && !slices.Contains(d.Hidden, name)
	})
	return all
}

// projectVariables returns the variables of the shell and of the project's own env files.
func (in *inputs) projectVariables() storedValues {
	all := storedValues{}
	for _, file := range in.EnvFiles {
		if file.Use == forProject {
			maps.Copy(all, file.Values)
		}
	}
	maps.Copy(all, in.Shell)
	return all
}

// setsSecret reports whether the deployed model gives a container a variable whose value has a secret with a matching name.
func (d *deployment) setsSecret(variable, secretPattern string) bool {
	return regexp.MustCompile(`(?m)^ *"?` + regexp.QuoteMeta(variable) + `"? *= .*\bsecret\.` + secretPattern + `\b`).MatchString(d.Model)
}

// checkNoPasswordIsEmptied protects a project that an earlier release has deployed. The cluster does not have its variables, so
// an unset one cannot keep its value unless a secret has the same name.
func (t *translator) checkNoPasswordIsEmptied(s *service, variable string) {
	d, at := &t.project.deployed, s.at.in("environment", variable)
	written := t.docs.written(at)
	if d.Project != nil || d.Model == "" || written == nil || t.variables.token.MatchString(*s.Environment[variable]) {
		return
	}
	for _, name := range withoutDefault(written.Value) {
		if t.variables.unset[name] && d.setsSecret(variable, `\w+`) {
			t.fail(at, "Deploy once from the checkout that has the .env file; from then on the cluster keeps the values. To make the variable empty, write "+name+"= into .env.",
				"the variable %s is not set, so %s would lose its deployed password", name, variable)
		}
	}
}

// includedValue returns the deployed value of a variable that only the missing env file of an included project has set.
func (p *Project) includedValue(name string) (value string, ok bool) {
	for _, path := range p.includedEnvFiles {
		file, kept := p.keptEnvFile(path, forInclude, "")
		stored, has := file.Values[name]
		if !kept || !has || p.fromCluster { // the loader has read those of a stored project
			continue
		}
		next := p.restore(stored, nil)
		if ok && next != value {
			p.fail(nil, "Restore the missing env files, or run isonomia up --system NAME outside this directory.", "the missing env files of several included projects had different values for %s", name)
		}
		value, ok = cmp.Or(value, next), true
	}
	return value, ok
}

// withoutKeptEnvFiles returns the text of a YAML file for the loader, which refuses an include whose env file is missing. The
// loader skips /dev/null on every operating system, and includedValue then supplies the variables.
func (p *Project) withoutKeptEnvFiles(file string, text []byte) []byte {
	nodes := p.keptIncludeEnvs[file]
	if len(nodes) == 0 {
		return text
	}
	lines := strings.Split(string(text), "\n")
	for _, n := range slices.Backward(nodes) { // a replacement shifts the columns after it
		if n.Line > len(lines) {
			continue
		}
		line := []rune(lines[n.Line-1])
		start := min(n.Column-1, len(line))
		lines[n.Line-1] = string(line[:start]) + strings.Replace(string(line[start:]), n.Value, "/dev/null", 1)
	}
	return []byte(strings.Join(lines, "\n"))
}

// includedEnvs returns the variables of the included projects. The loader reads their files, and does not say what it found.
func (p *Project) includedEnvs() (all []readEnv) {
	for _, path := range p.includedEnvFiles {
		file := readEnv{path: path, use: forInclude}
		if kept, ok := p.keptEnvFile(path, forInclude, ""); ok {
			file.values = p.restoreEnv(kept.Values, nil, types.Mapping{})
		} else if text, err := readText(path); err == nil && !p.fromCluster {
			file.values = p.parseEnv(envFile{path: path, text: text}, p.spec.Environment, types.Mapping{})
			for name, value := range file.values {
				file.values[name] = p.variables.conceal("", name, value)
			}
		} else {
			continue
		}
		all = append(all, file)
	}
	return all
}

func warningID(summary string) string { return fmt.Sprintf("%.6x", sha256.Sum256([]byte(summary))) }

// WasShown reports whether the last deployment had the same warning about the files.
func (m *Model) WasShown(d config.Diagnostic) bool {
	return d.Severity == config.SeverityWarning && slices.Contains(m.project.deployed.Warnings, warningID(d.Summary))
}
