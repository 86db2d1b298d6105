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
	has(t, p.Translate(nil), `depends_on = ["cache", "db", "migrate"] start_if_unready = ["db"]`, `depends_on = ["cache"] start_if_unready = ["cache"]`)
}
