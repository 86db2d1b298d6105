package compose

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestWhatTheDigestOfADefinitionDependsOn(t *testing.T) {
	t.Parallel()
	const yaml = web + `    entrypoint: [run, hush]
    command: serve --password hush
    environment: {A: hush, B: $B}
    env_file: web.env
    healthcheck: {test: [CMD, probe, hush], retries: 2}
    labels: {token: hush}
    logging: {driver: local, options: {tag: hush}}
    volumes: ['./app.conf:/app.conf:ro']
    deploy: {replicas: 2}
`
	digestOf := func(old, replacement string) definitionDigest { // each project is in another directory
		change := strings.NewReplacer(old, replacement).Replace
		return load(t, change(yaml), files{".env": change("B=hush"), "web.env": change("C=hush"), "app.conf": "green"}).definitions["web"]
	}
	const stored = "73d9ba70ce4a48cb06580816" // clusters have stored such digests, so a new version of the Compose library must not change them
	for old, replacement := range map[string]string{"hush": "other", "replicas: 2": "replicas: 3", "token": "team"} {
		if got := digestOf(old, replacement); got != stored {
			t.Errorf("with %s for %s, the digest is %s", replacement, old, got)
		}
	}
	for old, replacement := range map[string]string{"image: web": "image: web:2", "C=": "D=", "serve": "serve -v", "retries: 2": "retries: 3", ":ro": "", "replicas: 2": "restart_policy: {condition: any}"} {
		if got := digestOf(old, replacement); got == stored || got == "" {
			t.Errorf("with %s for %s, the digest is %q", replacement, old, got)
		}
	}
}

func TestDefinitionIsRecordedOnlyWhenItIsDeployed(t *testing.T) {
	t.Parallel()
	const yaml = "services:\n  other: {image: other}\n  web: {image: web, network_mode: host}"
	edited := strings.Replace(yaml, "host", "host, user: '5'", 1)
	p := reload(t, load(t, edited, nil), deploy(t, load(t, yaml, nil).Translate(nil)))
	p.Selection = Selection{Services: []string{"other"}, KeepsOthers: true}
	partial := deploy(t, p.Translate(nil))
	for text, want := range map[string]string{yaml: "!host_network", edited: "host_network = true"} {
		p = reload(t, load(t, text, nil), partial)
		p.Nodes = []api.ContainerRights{{HostNetwork: true}}
		has(t, p.Translate(nil), want)
	}
}
