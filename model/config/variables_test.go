package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// withGiven parses a model of one file with what was given for it.
func withGiven(t *testing.T, model string, given Given) (*Model, Diagnostics) {
	t.Helper()
	raw, err := json.Marshal(given)
	if err != nil {
		t.Fatal(err)
	}
	return Parse(state.Source{Files: map[string][]byte{"services.hcl": []byte(model), GivenFile: raw}}, testKnown())
}

func TestGivenValues(t *testing.T) {
	t.Parallel()
	const model = `
variable "count" {
  type    = number
  default = 1
}
variable "zones" {
  type    = list(string)
  default = []
}
service "web" {
  type      = "process"
  instances = var.count
  run { command = concat(["web"], var.zones) }
}`
	for _, tc := range []struct {
		given Given
		want  string // the number of instances, or part of the error
	}{
		{Given{}, "1"},
		{Given{Environment: map[string]string{"count": "2", "unknown": "x"}}, "2"},
		{Given{Environment: map[string]string{"count": "2"}, Arguments: []Argument{{Name: "count", Value: "3"}}}, "3"},
		{Given{Arguments: []Argument{{Name: "count", Value: "3"}, {Name: "count", Value: "4"}}}, "4"},
		{Given{Arguments: []Argument{{Name: "count", Value: "many"}}}, `variable "count" cannot have this value: a number is required`},
		{Given{Arguments: []Argument{{Name: "cuont", Value: "1"}}}, `the model has no variable "cuont"`},
		{Given{Arguments: []Argument{{Name: "system", Value: "prod"}}}, "--var cannot set the name of the system"},
		{Given{Environment: map[string]string{"zones": "a, b"}}, "the value that $ISONOMIA_VAR_zones gives to variable \"zones\" cannot be read"},
		{Given{Environment: map[string]string{"zones": `["a", self.host]`}}, "cannot be read"},
		{Given{Environment: map[string]string{"zones": strings.Repeat("[", 1000)}}, "cannot be read"},
	} {
		m, diags := withGiven(t, model, tc.given)
		got := diags.Error()
		if m != nil {
			got = fmt.Sprint(m.Service("web").Instances)
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %q, want %q", tc.given, got, tc.want)
		}
		for _, d := range diags {
			if d.Hint == "" {
				t.Errorf("%+v: no way out: %s", tc.given, d.Summary)
			}
		}
	}
}

// Values are bounded, however they refer to each other: a leader evaluates a model again and again.
// TestGivenNumbers: a number on the command line is one where the default is one, and a text gets it as it was written.
func TestGivenNumbers(t *testing.T) {
	t.Parallel()
	for _, typ := range []string{"", "type = number"} {
		m, diags := withGiven(t, `
variable "port" {
  default = 8080
  `+typ+`
}
variable "release" {
  default = 24.04
  `+typ+`
}
service "web" {
  type = "process"
  port "http" { assign = var.port }
  run { command = ["web", var.release] }
}`, Given{Arguments: []Argument{{Name: "port", Value: "8081"}, {Name: "release", Value: "24.10"}}})
		if len(diags) > 0 {
			t.Fatal(diags)
		}
		s := m.Service("web")
		if got, _ := EvalStrings(s.Run.Command, Scope{}); s.Ports[0].Number != 8081 || fmt.Sprint(got) != "[web 24.10]" {
			t.Errorf("with %q the port is %d and the command %v", typ, s.Ports[0].Number, got)
		}
	}
}

func TestNamedValuesStaySmall(t *testing.T) {
	t.Parallel()
	for name, line := range map[string]string{
		"constant": "  l%d = \"${local.l%d}${local.l%[2]d}\"\n",
		"late":     "  l%d = [local.l%d, local.l%[2]d, self.host]\n",
	} {
		var b strings.Builder
		b.WriteString("locals {\n  l0 = \"0123456789\"\n")
		for i := 1; i <= 60; i++ {
			fmt.Fprintf(&b, line, i, i-1)
		}
		b.WriteString("}\nservice \"a\" {\n  type = \"process\"\n  run { command = [\"x\", jsonencode(local.l60)] }\n}\n")
		if _, diags := withGiven(t, b.String(), Given{}); !diags.HasErrors() {
			t.Errorf("%s: values that double 60 times were taken", name)
		}
	}
}

func TestVariableNames(t *testing.T) {
	t.Parallel()
	src := state.Source{Files: map[string][]byte{
		"a.hcl":           []byte("variable \"b\" {}\nvariable \"a\" { default = 1 }\nservice \"x\" {"),
		"b.hcl":           []byte("variable \"c\" {}\nvariable \"a\" { default = 1 }\n"),
		"c.hcl.json":      []byte(`{"variable": {"d": {}}}`),
		"x.auto.vars.hcl": []byte("variable = 1"),
	}}
	if got := VariableNames(src); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("got %v", got)
	}
}

// What a model names is read once, and is in the source from then on: a leader has nothing else.
func TestTextsBecomePartOfTheSource(t *testing.T) {
	t.Parallel()
	src := state.Source{Files: map[string][]byte{"services.hcl": []byte(`
variable "stage" { default = "prod" }
service "web" {
  type = "process"
  run {
    command = ["web"]
    files   = { "a" = template("${var.stage}.conf"), "b" = template("./prod.conf") }
  }
}`)}}
	var read []string
	known := testKnown()
	known.Text = func(name string) ([]byte, error) {
		read = append(read, name)
		return []byte("on ${self.node}"), nil
	}
	if _, diags := Parse(src, known); len(diags) > 0 || !slices.Equal(read, []string{"prod.conf"}) {
		t.Fatalf("read %q, and said %v", read, diags)
	}
	m, diags := Parse(src, testKnown())
	if len(diags) > 0 {
		t.Fatal(diags)
	}
	files, diags := EvalStringMap(m.Service("web").Run.Files, Scope{Node: "n1", Service: "web", Files: true})
	if len(diags) > 0 || files["a"] != "on n1" || files["b"] != "on n1" {
		t.Errorf("got %q, %v", files, diags)
	}
	delete(src.Files, "prod.conf")
	if _, diags = Parse(src, testKnown()); !strings.Contains(diags.Error(), `the file "prod.conf" was not sent with the model`) {
		t.Errorf("got %v", diags)
	}
}

func TestSensitiveValuesAreNotShown(t *testing.T) {
	t.Parallel()
	const model = `
variable "password" {
  sensitive = true
  validation {
    condition     = substr(var.password, 0, 1) == "x"
    error_message = "It is too short: ${var.password}."
  }
}
service "a" {
  type    = var.password
  package = "/${var.password}"
  run { command = ["x"] }
}`
	src := state.Source{Files: map[string][]byte{"services.hcl": []byte(model), "own.auto.vars.hcl": []byte(`password = "hunter2"`)}}
	_, diags := Parse(src, testKnown())
	if text := diags.Text(src, 0, false); len(diags) < 3 || strings.Contains(text, "hunter2") || !strings.Contains(text, "too short: (sensitive)") {
		t.Errorf("it says\n%s", text)
	}
}
