package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// textsNotForCompose lists the folders, files and functions whose texts a Compose project cannot reach, by the reason.
var textsNotForCompose = map[string][]string{
	"TestWrongSettingsAreExplainedInYAML tries what a Compose file reaches": {"model/config/"},
	"they write or explain HCL and Nix": {"cli/scaffold/", "cli/disnix/", "cli/ids.go", "cli/init.go", "model/ids/", "node/client/source/infrastructure.go",
		"node/client/compose/translate.go:Text"},
	"they are about the agent's configuration file": {"cli/installer/", "node/monitor/doctor/judge.go"},
	"they are for types of services that only HCL has": {"activate/modules/mysql/", "activate/modules/postgresql/", "activate/modules/sqlite/", "activate/modules/dbserver/",
		"model/plan/rights.go", "model/plan/collations.go:checkLocale", "model/plan/diff/rights.go", "model/types/postgresql_settings.go"},
	"they are for programs outside containers": {"activate/process/causes.go:listensElsewhere", "activate/process/container.go:suggestContainer", "activate/process/identity.go",
		"node/agent/rights.go", "node/session/target.go", "node/build/", "node/client/source/builds.go", "node/client/ignored.go", "model/previews/network.go:CheckNetwork"},
	"they are about settings that the translation never writes, or always": {"activate/image/volumes/layout.go:Check", "model/plan/compose.go:files", "model/plan/connection.go:evaluateSelfStateDir",
		"model/plan/exposure.go", "model/plan/placement.go:unstick", "model/plan/ports.go:takeAssigned",
		"model/plan/ports.go:checkSockets", "model/plan/virtual.go:warnOfRestartForPublicAddress"},
	"they follow a check of the language": {"node/client/source/volumes.go", "node/client/source/images.go:ImageNotes", "node/view/cost.go"},
	"package wording rewords them":        {"model/state/update.go", "node/api/message/wording/"},
}

// notAdvice matches SQL, texts that name HCL as such, and other uses of the same words.
var notAdvice = regexp.MustCompile(`\b(SELECT|UPDATE|FROM|SET)\b|\bHCL\b|firewall blocks|the blocks that|no longer in the model|not in the model any more|having %s = `)

// TestComposeUsersGetNoHCL reads all texts of the product. Advice in HCL must be the last argument of InLanguage, which has a form for Compose beside it.
func TestComposeUsersGetNoHCL(t *testing.T) {
	t.Parallel()
	files, inBothLanguages := token.NewFileSet(), 0
	unused := map[string]bool{}
	for _, places := range textsNotForCompose {
		for _, place := range places {
			unused[place] = true
		}
	}
	for _, path := range testkit.SourceFiles(t, ".", ".go") {
		if top, _, _ := strings.Cut(path, "/"); strings.Contains(path, "test") || !slices.Contains([]string{"model", "activate", "node", "cli"}, top) {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		testkit.Check(t, err)
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			literal, ok := n.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING {
				return true
			}
			if text, _ := strconv.Unquote(literal.Value); !strings.Contains(text, " ") || !testkit.HCLAdvice.MatchString(text) || notAdvice.MatchString(text) {
				return true
			}
			if isFormForHCL(literal, stack) {
				inBothLanguages++
				return true
			}
			at := path
			if function, ok := stack[1].(*ast.FuncDecl); ok {
				at += ":" + function.Name.Name
			}
			for place := range unused {
				if strings.HasPrefix(at, place) {
					unused[place] = false
					return true
				}
			}
			t.Errorf("%s: %s is HCL: use suggest.InLanguage, or words that fit both languages (%s)", files.Position(n.Pos()), literal.Value, at)
			return true
		})
	}
	for place, isUnused := range unused {
		if isUnused {
			t.Errorf("%s has no text in HCL: remove it from the list", place)
		}
	}
	if inBothLanguages < 20 {
		t.Errorf("only %d texts have a form for each language", inBothLanguages)
	}
}

func TestDashboardGivesComposeUsersNoHCL(t *testing.T) {
	t.Parallel()
	quoted := regexp.MustCompile(`"[^"]*"|'[^']*'|<code>.*</code>`)
	for _, path := range testkit.SourceFiles(t, "node/dashboard/web", ".js") {
		source, err := os.ReadFile(path)
		testkit.Check(t, err)
		for line := range strings.Lines(string(source)) {
			if !strings.Contains(path, "third-party") && !strings.Contains(line, "inLanguage(") && slices.ContainsFunc(quoted.FindAllString(line, -1), testkit.HCLAdvice.MatchString) {
				t.Errorf("%s gives advice in HCL without inLanguage: %s", path, line)
			}
		}
	}
}

func isFormForHCL(literal ast.Node, stack []ast.Node) bool {
	return slices.ContainsFunc(stack, func(outer ast.Node) bool {
		call, ok := outer.(*ast.CallExpr)
		return ok && strings.HasSuffix(strings.ToLower(types.ExprString(call.Fun)), "inlanguage") && literal.Pos() >= call.Args[len(call.Args)-1].Pos()
	})
}
