package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A variable is lost if it had a value in the last deployment, the project still uses it, and nothing sets it any more although no required env file
// is missing. Either somebody has removed it, or this copy of the file is outdated. Only a person knows, so until then it keeps its value.

// LostVariable is a lost variable.
type LostVariable struct {
	Name string
	File string // the env file that had it, or "" for the shell
}

type lostVariables struct {
	areKept    bool
	ofProject  map[string]string // the File of each of the project's own variables that nothing sets, whether the project uses it or not
	ofIncludes map[string]types.Mapping
	others     []LostVariable

	ofEarlyRelease []string // caches Project.variablesOfEarlyRelease
}

// LostVariables returns the lost variables, which have their deployed values in this project.
func (p *Project) LostVariables() []LostVariable {
	lost, used := slices.Clone(p.lost.others), p.variables.used
	if p.spec != nil {
		used = p.usedVariables()
	}
	for name, file := range p.lost.ofProject {
		if used[name] {
			lost = append(lost, LostVariable{name, file})
		}
	}
	slices.SortFunc(lost, func(a, b LostVariable) int { return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Name, b.Name)) })
	return slices.Compact(lost)
}

// withLostProjectVariables adds the lost variables to the project's marked variables.
func (p *Project) withLostProjectVariables(env types.Mapping) types.Mapping {
	if !p.lost.areKept {
		return env
	}
	for _, name := range slices.Concat(state.SortedKeys(p.deployed.projectVariables()), p.variablesOfEarlyRelease()) {
		if _, isSet := env[name]; !isSet {
			p.lostProjectVariable(name)
		}
	}
	for name, file := range p.lost.ofProject {
		if _, isSet := env[name]; isSet { // by a later line or file than the one that refers to it
			delete(p.lost.ofProject, name)
			continue
		}
		env[name], _ = p.lostProjectVariable(name)
		values := p.shell // a kept variable is stored as if it had been read, so that the next deployment asks again
		if file != "" && len(p.loadedEnvFiles) > 0 {
			values = p.loadedEnvFiles[len(p.loadedEnvFiles)-1].values
		}
		values[name] = env[name]
	}
	return env
}

// lostProjectVariable returns the deployed value of one of the project's own variables that is not set, marked. A variable of the shell that has a
// default is not lost: it was meant for one command.
func (p *Project) lostProjectVariable(name string) (marked string, ok bool) {
	if !p.lost.areKept || strings.HasPrefix(name, "COMPOSE_") {
		return "", false
	}
	file, wasSet := p.deployed.originOf(name)
	switch {
	case wasSet && (file != "" || !p.hasOnlyDefaults(name)):
		p.fetchDeployedValues()
		marked = p.variables.mark("", name, p.restoreDeployedValue(p.deployed.projectVariables()[name], nil))
	case slices.Contains(p.variablesOfEarlyRelease(), name):
		marked = p.variables.mark("", name, p.deployedSecret(name))
	}
	if marked == "" {
		return "", false
	}
	if p.lost.ofProject == nil {
		p.lost.ofProject = map[string]string{}
	}
	p.lost.ofProject[name] = file
	return marked, true
}

// originOf returns the env file that set one of the project's own variables, or "" if only the shell did.
func (in *storedTranslationInputs) originOf(name string) (path string, wasSet bool) {
	_, wasSet = in.Shell[name]
	for _, file := range in.EnvFiles {
		if _, has := file.Values[name]; has && file.Use == envFileForProject {
			path, wasSet = file.Path, true
		}
	}
	return path, wasSet
}

var variableReferencePattern = startup.LazyRegexp(`\$\$|\$(\w+)|\$\{(\w+)(:?[-+])?`)

// references reports whether the Compose files refer to a variable with a default, and whether they do without one.
func (p *Project) references(name string) (withDefault, without bool) {
	for _, text := range p.Source.Files {
		for _, found := range variableReferencePattern().FindAllSubmatch(text, -1) {
			if string(found[1])+string(found[2]) == name {
				withDefault, without = withDefault || len(found[3]) > 0, without || len(found[3]) == 0
			}
		}
	}
	return withDefault, without
}

func (p *Project) hasOnlyDefaults(name string) bool {
	withDefault, without := p.references(name)
	return withDefault && !without
}

// variablesOfEarlyRelease returns the variables that have secrets of their names, if the cluster has not stored the project.
func (p *Project) variablesOfEarlyRelease() []string {
	d := &p.deployed
	if d.Project != nil || d.Model == "" {
		return nil
	}
	if p.lost.ofEarlyRelease == nil {
		p.lost.ofEarlyRelease = slices.DeleteFunc(append([]string{}, state.SortedKeys(d.tree().secrets())...), func(name string) bool {
			if strings.Contains(name, "-") {
				return true
			}
			_, isRequired := p.references(name)
			return !isRequired && !d.secretsOfVariable(name)[name]
		})
	}
	return p.lost.ofEarlyRelease
}

// storedEnvFile returns what an env file had in the last deployment.
func (p *Project) storedEnvFile(path string, use envFileUse, service string) storedEnvFile {
	key := p.storedPathKey(path)
	for _, file := range p.deployed.EnvFiles {
		if file.Path == key && file.Use == use && file.Service == service {
			return file
		}
	}
	return storedEnvFile{}
}

// lostValues returns the marked values of those variables of an env file that were not empty, and that isLost selects. It records them as lost.
func (p *Project) lostValues(path string, use envFileUse, service string, isLost func(name string) bool) types.Mapping {
	if !p.lost.areKept || !slices.ContainsFunc(state.SortedKeys(p.storedEnvFile(path, use, service).Values), isLost) {
		return nil
	}
	p.fetchDeployedValues()
	file := p.storedEnvFile(path, use, service)
	file.Values = maps.Clone(file.Values)
	maps.DeleteFunc(file.Values, func(name string, value valueWithPasswordRefs) bool { return value == "" || !isLost(name) })
	for name := range file.Values {
		p.lost.others = append(p.lost.others, LostVariable{name, file.Path})
	}
	return p.restoreDeployedEnvFile(file, nil, types.Mapping{})
}

// keepLostServiceVariables adds to the variables of a service's env files those that the files have lost. A deleted optional file has lost all.
func (p *Project) keepLostServiceVariables(s *types.ServiceConfig, env types.Mapping) {
	isLost := func(name string) bool {
		_, isInFile := env[name]
		_, isGiven := s.Environment[name]
		return !isInFile && !isGiven
	}
	for _, f := range slices.Backward(s.EnvFiles) {
		lost := p.lostValues(f.Path, envFileForService, s.Name, isLost)
		if len(lost) == 0 {
			continue
		}
		maps.Copy(env, lost)
		isThisFile := func(file loadedEnvFile) bool { return file.path == f.Path && file.service == s.Name }
		if i := slices.IndexFunc(p.loadedEnvFiles, isThisFile); i >= 0 {
			maps.Copy(p.loadedEnvFiles[i].values, lost)
		} else {
			p.loadedEnvFiles = append(p.loadedEnvFiles, loadedEnvFile{path: f.Path, use: envFileForService, service: s.Name, values: lost})
		}
	}
}

// lostIncludeVariable returns the deployed value of a variable that an included project's env file has lost.
func (p *Project) lostIncludeVariable(path, name string) (value string, ok bool) {
	text, _ := readTextFile(path) // an unreadable file sets nothing
	lost := p.lostValues(path, envFileForInclude, "", func(other string) bool { return other == name && lineNumberOfAssignment(text, name) == 0 })
	if len(lost) == 0 {
		return "", false
	}
	if p.lost.ofIncludes == nil {
		p.lost.ofIncludes = map[string]types.Mapping{}
	}
	p.lost.ofIncludes[path] = lost.Merge(p.lost.ofIncludes[path])
	return p.variables.revealPasswords(lost[name]), true
}

// DescribeLost returns the names of lost variables with their sources, as in "A, B (from .env)".
func DescribeLost(lost []LostVariable) string {
	byFile := map[string][]string{}
	for _, v := range lost {
		byFile[v.File] = append(byFile[v.File], v.Name)
	}
	var parts []string
	for _, file := range state.SortedKeys(byFile) {
		parts = append(parts, fmt.Sprintf("%s (from %s)", strings.Join(byFile[file], ", "), cmp.Or(file, "the shell")))
	}
	return strings.Join(parts, "; ")
}
