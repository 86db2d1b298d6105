package plan_test

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// generate writes out a pattern: «TEXT» stands n times, with § counting from 0 and ¶ from 1. Outside, § is n.
func generate(pattern string, n int) string {
	var b strings.Builder
	for pattern != "" {
		var before, unit string
		before, pattern, _ = strings.Cut(pattern, "«")
		unit, pattern, _ = strings.Cut(pattern, "»")
		b.WriteString(strings.ReplaceAll(before, "§", strconv.Itoa(n)))
		for i := 0; i < n && unit != ""; i++ {
			b.WriteString(strings.ReplaceAll(strings.ReplaceAll(unit, "§", strconv.Itoa(i)), "¶", strconv.Itoa(i+1)))
		}
	}
	return b.String()
}

// refusalOf plans a model on one node, and returns its errors as a user sees them. A line "-- NAME" begins another file.
func refusalOf(t testing.TB, text string) string {
	src := state.Source{Files: map[string][]byte{}}
	for file := range strings.SplitSeq("a.hcl\n"+text, "\n-- ") {
		name, content, _ := strings.Cut(file, "\n")
		src.Files[name] = []byte(content)
	}
	m, diags := config.ParseKnown(src)
	if m != nil {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		var manifest diff.Manifest
		if manifest, diags = (plan.Compose{State: c.S, System: "default", Model: m}).Deployment(); !diags.HasErrors() {
			diff.Diff(c.S, "default", manifest)
			return ""
		}
	}
	return diags.Text(src, 0, false)
}

func wantRefusal(t *testing.T, text, want string) {
	t.Helper()
	if got := refusalOf(t, text); !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("got %.300q, want %q", got, want)
	}
}

func processWith(name, run, more string) string {
	return fmt.Sprintf("service %q {\ntype = \"process\"\nrun {\n%s\n}\n%s\n}\n", name, run, more)
}

func echoWith(name, more string) string {
	return fmt.Sprintf("service %q {\ntype = \"echo\"\n%s\n}\n", name, more)
}

func argument(e string) string { return processWith("a", `command = ["/x", `+e+`]`, "") }
func lengthOf(e string) string { return argument("length(" + e + ")") }
func typed(typ, value string) string {
	return "variable \"v\" {\ntype = " + typ + "\ndefault = " + value + "\n}\n" + lengthOf("var.v")
}

const (
	anyCommand = "command = [\"/x\"]\n"
	manyUsers  = "ids \"uids\" { shared = \"70000-99999\" }\n"
)

// entrances returns a model for each way in which the text of an expression reaches the parser.
func entrances(e string) map[string]string {
	quote := func(s string) string { b, _ := json.Marshal(s); return string(b) }
	const declared = "variable \"v\" { type = list(any) }\n-- "
	return map[string]string{
		"model":       "locals { a = " + e + " }",
		"JSON":        "\n-- a.hcl.json\n" + `{"locals": {"a": ` + quote("${"+e+"}") + "}}",
		"template":    "locals { a = template(\"t\") }\n-- t\n${" + e + "}",
		"vars file":   declared + "a.auto.vars.hcl\nv = " + e,
		"--var":       declared + config.GivenFile + "\n" + `{"arguments": [{"name": "v", "value": ` + quote(e) + "}]}",
		"environment": declared + config.GivenFile + "\n" + `{"environment": {"v": ` + quote(e) + "}}",
		"type":        typed("object({ a = optional(any, "+e+") })", "{}"),
		"quoted type": typed(strconv.Quote("object({ a = optional(any, "+e+") })"), "{}"),
		"overridden":  "variable \"v\" { default = " + e + " }\n-- " + config.GivenFile + "\n" + `{"environment": {"v": "1"}}`,
	}
}

func TestEveryEntranceHasTheLimits(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]string{"«[»«]»": "40 levels", "(«-\n»1)": "500 operators", "[1e999]": "exponent", `["1e99999999" + 1]`: "1000 digits"} {
		for name, text := range entrances(generate(pattern, 60_000)) {
			t.Run(name+"/"+want, func(t *testing.T) { wantRefusal(t, text, want) })
		}
	}
	wantRefusal(t, entrances(generate("«-\n»1", 60_000))["--var"], "500 operators")
}

// FuzzEntrances: any text, nested and repeated, gets a plan or a short refusal, by whichever way it comes.
func FuzzEntrances(f *testing.F) {
	for _, pattern := range []string{"«[»«]»", "[«[-],»]", `distinct([«"h§",»])`, "true ? {«a§ = [0§],»} : {}", `«"${»1«}"»`, `[for a in [«§,»] : format("%d", a)]`} {
		f.Add(pattern, uint16(50))
	}
	f.Fuzz(func(t *testing.T, pattern string, n uint16) {
		for name, text := range entrances(generate(pattern, min(int(n), 100_000/(len(pattern)+1)))) {
			if got := refusalOf(t, text); len(got) > 1<<20 || strings.Contains(got, "and report this") {
				t.Errorf("%s: %d bytes: %.300s", name, len(got), got)
			}
		}
	})
}

// sized is a pattern with its number of repetitions, and a part of its refusal.
type sized struct {
	pattern string
	n       int
	refusal string
}

func tryAtAndPast(t *testing.T, limits []sized) {
	for _, x := range limits {
		t.Run(x.refusal, func(t *testing.T) {
			wantRefusal(t, generate(x.pattern, x.n), "")
			wantRefusal(t, generate(x.pattern, x.n+1), x.refusal)
		})
	}
}

func TestAtAndPastEachLimit(t *testing.T) {
	t.Parallel()
	const inventory = "\n-- a.inventory.json\n"
	tryAtAndPast(t, []sized{
		{"locals { a = «[»«]» }", 39, "40 levels"},
		{"\n-- a.hcl.json\n" + `{"locals": {"a": «[»«]»}}`, 38, "40 levels"},
		{"locals { a = 1«+1» }", 498, "500 operators"},
		{"locals { a = 0.«1» }", 38, "40 characters"},
		{"locals { a = «[for a in [1] : »1«]» }", 3, "3 loops"},
		{"locals {\n«a§ = 1 # a comment ends a line, too\n»}", 5000, "5000 locals"},
		{"locals {\na0 = 1\n«a¶ = [local.a§]\n»}", 100, "100 lists and maps"},
		{"locals {\na = [self.host«,1»]\nb = local.a\n}", 19_997, "20000 parts"},
		{`locals { a = "«x»" }`, 64 << 10, "64 KB"},
		{typed("string", `"«x»"`), 64 << 10, "64 KB"},
		{argument(`"«1»" > 0`), 1000, "1000 digits"},
		{argument(`template("t0")`) + "«\n-- t§\n${template(\"t¶\")}»\n-- t§\nx", 9, "more than 10"},
		{argument(`"«x»"`), 128<<10 - 1, "Linux accepts"},
		{processWith("a", anyCommand+`env = { A = file("t") }`, "") + "\n-- t\n«x»", 128<<10 - 3, "Linux accepts"},
		{processWith("a", anyCommand, `health { command = ["/x", "«x»"] }`), 128<<10 - 1, "Linux accepts"},
		{processWith("a", anyCommand+`env = {«A§ = format("%102000s", ""),»}`, ""), 10, "as JSON"},
		{processWith("a", anyCommand+`files = { a = "«x»" }`, ""), 64 << 10, "more than the limit of 64"},
		{processWith("a", anyCommand, "«port \"p§\" {}\n»"), 1000, "private ports in the range 8000-8999 are used up"},
		{processWith("a", anyCommand, "«port \"p§\" { assign = \"shared\" }\n»"), 1000, "shared ports in the range 3000-3999 are used up"},
		{echoWith("«a»", ""), 63, "more than 63"},
		{echoWith("a", "«constraint { expression = node.name != \"§\" }\n»"), 50, "50 constraints"},
		{echoWith("a", "resources {\n«r§ = 1\n»}") + inventory + `[{"name": "n1", "attributes": {«"r§": 1,» "x": 1}}]`, 20, "more than 20"},
		{inventory + `[{"name": "n1", "attributes": {«"a§": 1,» "x": 1}}]`, 199, "200 attributes"},
		{inventory + `[«{"name": "n§"},» {"name": "x"}]`, 1999, "more than 2000"},
	})
}

func TestAtAndPastEachLargeLimit_Long(t *testing.T) {
	tryAtAndPast(t, []sized{
		{"«" + echoWith("s§", "resources { r§ = 1 }") + `»node "n1" { properties = {«r§ = 1,»} }`, 1000, "different resources"},
		{"locals {\n«a§ = " + strings.Repeat("-", 24) + "local.a¶\n»a§ = 1\n}", 2000, "50000 levels of nesting"},
		{"#«x»", 4<<20 - 1, "the limit is 4194304"},
		{"«" + echoWith("s§", "") + "»", 10_000, "uids in the range 70000-79999 are used up"},
		{manyUsers + "«" + echoWith("s§", "") + "»", 20_000, "20000 services"},
		{manyUsers + "«" + processWith("s§", anyCommand, "") + "»", 16_384, "16384 processes"},
		{processWith("a", `command = split("", "«x»")`, ""), 100_000, "arguments; the limit is 100000"},
		{lengthOf("<<E\n«" + strings.Repeat("x", 49) + "\n»E\n"), 10_000, "lines multiplied by its number of bytes"},
		{lengthOf(`template("all")`) + "\n-- all\n«${template(\"t\")}»\n-- t\n" + strings.Repeat("x", 100<<10), 10, "1 MiB together with the templates"},
		{lengthOf(`[«file("t"),»]`) + "\n-- t\n" + strings.Repeat("x", 1<<20), 15, "16 MB"},
		{"«" + processWith("s§", `command = ["/x", file("t")]`, "") + "»\n-- t\n" + strings.Repeat("<", 120_000), 372, "256 MiB"},
	})
}

func TestSmallModelsThatWouldTakeForever(t *testing.T) {
	t.Parallel()
	for _, x := range []sized{
		{lengthOf(`replace(["«x»", "x", "«y»"]...)`), 50_000, "2000000 steps"},
		{lengthOf(`join(["«x»", split("", "«y»")]...)`), 10_000, "2000000 steps"},
		{typed("«set(»string«)»", `«[»"a"«]»`), 30, "2000000 steps"},
		{argument(`format("%d", "1e99999999")`), 0, "1000 digits"},
		{argument(`format("%s %d", "1e99999999", 1)`), 0, ""},
		{argument(`[1]["1e99999999"]`), 0, "1000 digits"},
		{typed("list(number)", `["1e99999999"]`), 0, "1000 digits"},
		{"locals {\na0 = [1e20]\n«a¶ = [local.a§[0] * local.a§[0]]\n»}", 24, "1000 digits"},
		{argument(`template("t0")`) + "«\n-- t§\n" + strings.Repeat(`${template("t¶")}`, 20) + "»\n-- t§\nx", 9, "1 MiB together with the templates"},
	} {
		wantRefusal(t, generate(x.pattern, x.n), x.refusal)
	}
}

// A release without the limit on all steps may have stored such a model. It must still fail over.
func TestOnlyNewModelsAreRefusedForTheirSteps(t *testing.T) {
	t.Parallel()
	text := generate(`locals { a = "«x»" }`+"\n", 64_000) + generate("«"+processWith("s§", `command = ["/x", [`+strings.Repeat("local.a,", 200)+`][0]]`, "")+"»", 60)
	wantRefusal(t, text, "20000000 steps in total")
	c := modeltest.NewCluster(t, 1)
	m, diags := plan.ComposeIntent(config.ParseKnown, c.S, state.Intent{System: "default", Source: modeltest.Source(text)})
	if len(m.Instances) != 60 {
		t.Errorf("%d instances: %v", len(m.Instances), diags)
	}
}

func TestAUsedUpRangeIsReportedOnce(t *testing.T) {
	t.Parallel()
	got := refusalOf(t, generate("ids \"uids\" { shared = \"70000\" }\nids \"ports\" { private = \"8000\" }\n«"+processWith("s§", anyCommand, `port "p" {}`)+"»", 10))
	if strings.Count(got, "are used up") != 2 {
		t.Errorf("want one error for each range, got %s", got)
	}
}

// Sixteen times the input may cost four times more than is proportional. Quadratic work would cost sixteen times more.
//
//soak:large
func TestTimeIsInProportion(t *testing.T) {
	soak.Only(t)
	const names, services = `[«"h§",»]`, "«service \"s§\" { type = \"echo\" }\n»"
	for name, x := range map[string]sized{
		"list":            {typed("list(string)", names), 20_000, "64 KB"},
		"list of any":     {typed("list(any)", `[«"h§", §,»]`), 10_000, "64 KB"},
		"set":             {typed("set(any)", names), 5000, ""},
		"map of lists":    {typed("map(list(string))", `{«h§ = ["a"],»}`), 10_000, "64 KB"},
		"objects":         {typed("list(object({ a = string, b = optional(number, 1) }))", `[«{ a = "h§" },»]`), 10_000, "64 KB"},
		"wrong element":   {typed("list(list(string))", "["+names+", 1]"), 20_000, "element 1"},
		"distinct":        {lengthOf("distinct(" + names + ")"), 10_000, ""},
		"distinct maps":   {lengthOf(`distinct([«{ a = § },»])`), 4000, ""},
		"join":            {lengthOf(`join(",", sort(compact(` + names + `)))`), 10_000, ""},
		"conditional":     {lengthOf("true ? " + names + " : []"), 20_000, ""},
		"conditional map": {lengthOf(`false ? {} : {«h§ = "a",»}`), 10_000, ""},
		"coalesce":        {lengthOf("coalesce(" + names + "...)"), 20_000, ""},
		"concat":          {lengthOf(`concat([«split(",", "a"),»]...)`), 8000, ""},
		"merge":           {lengthOf(`flatten(values(merge([«{ h§ = [1] },»]...)))`), 5000, ""},
		"for":             {lengthOf("{ for h in " + names + ` : h => h... }`), 10_000, ""},
		"spellings":       {lengthOf(`join(",", reverse([«0¶,»]))`), 3000, ""},
		"template":        {lengthOf(`"«${self.host} »"`), 10_000, ""},
		"uids used up":    {`ids "uids" { shared = "1-§" }` + "\n" + services + "«" + echoWith("t§", "") + "»", 4000, "used up"},
		"ports used up":   {`ids "ports" {` + "\nshared = \"60000\"\nprivate = \"1-§\"\n}\n«" + processWith("s§", anyCommand, "port \"a\" {}\nport \"b\" {}") + "»", 3000, "used up"},
		"split range":     {`ids "uids" { shared = "«¶1,¶3,¶5,¶7,»1" }` + "\n" + services, 5000, ""},
		"one fixed port":  {"«" + processWith("s§", anyCommand, `port "a" { assign = 9000 }`) + "»", 3000, "is taken"},
		"no place":        {"«" + echoWith("s§", "instances = 2") + "»", 5000, "more problems"},
		"wrong locals":    {"locals {\n«name§ = local.nome§\n»}", 5000, "more problems"},
		"wrong services":  {"«" + echoWith("service§", `anti_affinity { services = ["servise§"] }`) + "»", 4000, "more problems"},
		"wrong nodes":     {services + `distribution { pin = {«s§ = ["m§"],»} }`, 5000, "more problems"},
		"long line":       {argument(`«"h§",» wrong`), 20_000, "unknown name"},
		"chain":           {echoWith("s0", "") + "«" + echoWith("s¶", `depends_on = ["s§"]`) + "»", 5000, ""},
		"star":            {services + processWith("a", `command = [«dep.s§.host,»]`, `depends_on = [«"s§",»]`), 4000, ""},
		"shared files":    {"service \"f\" { type = \"fileset\" }\n«" + processWith("s§", `command = ["/x", dep.f.path]`, `depends_on = ["f"]`) + "»", 3000, ""},
		"jobs":            {"«" + strings.Replace(processWith("s§", anyCommand, ""), "process", "job", 1) + "»", 5000, ""},
		"many ports":      {"ids \"ports\" { private = \"10000-30000\" }\n" + processWith("a", `command = ["/x", «self.port.p§,»]`, "«port \"p§\" {}\n»"), 4000, ""},
		"many resources":  {"«" + echoWith("s§", "resources { r§ = 1 }") + "»", 4000, "different resources"},
	} {
		t.Run(name, func(t *testing.T) {
			small, large := generate(x.pattern, x.n/16), generate(x.pattern, x.n)
			quarter := processorTime(func() {
				for range 4 {
					refusalOf(t, small)
				}
			})
			whole := processorTime(func() { wantRefusal(t, large, x.refusal) })
			if t.Logf("%v, %.1f times what is proportional", whole, float64(whole)/float64(4*quarter)); whole > 16*quarter {
				t.Fail()
			}
		})
	}
}

func processorTime(work func()) time.Duration {
	var before, after syscall.Rusage
	runtime.GC()
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	work()
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}
