package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestIsolationRefuses(t *testing.T) {
	const image, container = "image = \"web:1\"\n", "image = \"web:1\"\nisolation = \"container\"\n"
	for body, want := range map[string]string{
		`isolation = "container"`:                               "needs an image",
		image + `isolation = "vm"`:                              "isolation cannot be",
		image + `run { init = true }`:                           "only for containers",
		container + `port "http" { listen = "fds" }`:            "cannot inherit",
		container + `run { user = "app:" }`:                     "cannot be a user",
		container + `run { user = "65536" }`:                    "cannot be a user",
		container + `run { hostname = "a b" }`:                  "cannot be a hostname",
		container + `run { extra_hosts = ["a=b"] }`:             "cannot be an extra host",
		container + `networks = ["a b"]`:                        "the name of a network",
		image + `networks = ["a"]`:                              "only for containers",
		container + `run { tmpfs = ["run"] }`:                   "cannot be a tmpfs",
		container + `run { tmpfs = ["/run:bind"] }`:             "no option",
		container + `run { sysctls = { "vm.swappiness" = 1 } }`: "cannot set",
		container + `run { ulimits = { nofile = "-1:5" } }`:     "cannot be",
		container + `run { ulimits = { files = 5 } }`:           "no ulimit",
		container + `run { drop_capabilities = ["FLY"] }`:       "no capability",

		image + "run {\nentrypoint = [\"sh\"]\ncommand = split(\" \", \"a b\")\n}": "written as a list too",
	} {
		_, diags := parseText("service \"web\" {\ntype = \"process\"\n" + body + "\n}")
		if got := fmt.Sprint(summaries(diags)); !strings.Contains(got, want) {
			t.Errorf("%s: %s", body, got)
		}
	}
}
