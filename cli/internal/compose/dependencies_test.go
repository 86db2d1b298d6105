package compose

import "testing"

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
	has(t, p.Translate(nil), "!start_if_unready")
	p.StartIfUnready = true
	has(t, p.Translate(nil), `depends_on = ["cache", "db", "migrate"] start_if_unready = ["db"]`, `depends_on = ["cache"] start_if_unready = ["cache"]`)
}

func TestUnchangedProjectKeepsItsModelWithoutStartIfUnready(t *testing.T) {
	t.Parallel()
	p := load(t, withDependencies, nil)
	deployed := deploy(t, p.Translate(nil))
	translate := func() *Model {
		again := reload(t, p, deployed)
		again.StartIfUnready = true
		return again.Translate(nil)
	}
	if got := string(translate().Source.Files[ModelFile]); got != deployed.Model {
		t.Errorf("the deployed model\n%s\nhas become\n%s", deployed.Model, got)
	}
	write(t, p, "compose.yaml", withDependencies+"  more: {image: more}\n")
	has(t, translate(), "start_if_unready")
}
