package compose

import (
	"slices"
	"testing"
)

const withDependencies = web + `    depends_on:
      db: {condition: service_started}
      cache: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
  db: {image: db}
  cache: {image: cache}
  migrate: {image: migrate, depends_on: [cache]}
`

func TestOnlyPlainDependenciesNeedNotBeReady(t *testing.T) {
	t.Parallel()
	p := load(t, withDependencies, nil)
	has(t, p.Translate(nil), `depends_on = ["cache", "db", "migrate"] start_if_unready = ["db"]`, `depends_on = ["cache"] start_if_unready = ["cache"]`)
}

func TestRestartReachesOnlyEnabledDependents(t *testing.T) {
	t.Parallel()
	p := load(t, web+`    depends_on: {db: {condition: service_started, restart: true}}
  db: {image: db}
  proxy: {image: proxy, depends_on: {web: {condition: service_started, restart: true}}}
  worker: {image: worker, depends_on: [db]}
  admin: {image: admin, profiles: [tools], depends_on: {db: {condition: service_started, restart: true}}}
  shell: {image: shell, profiles: [tools], depends_on: {admin: {condition: service_started, restart: true}}}`, nil)
	for named, want := range map[string][]string{"db": {"db", "web", "proxy"}, "admin": {"admin", "shell"}} {
		if got := p.PlanRestart([]string{named}, []string{"admin", "db", "proxy", "shell", "web", "worker"}, false).Services; !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", named, got, want)
		}
	}
}

func TestVolumeOfADependencyRestartsNoDependent(t *testing.T) {
	t.Parallel()
	const project = web + "    depends_on: [worker]\n  worker:\n    image: worker\n"
	c := newSite(t)
	c.run(project)
	for _, keys := range []string{"    volumes: [/cache]", ""} {
		if changed := changedServices(c.run(project + keys)); changed != "worker" {
			t.Errorf("with %q, the plan changes %s", keys, changed)
		}
	}
}
