package pgserver

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/types"
)

//soak:versions
func TestCollationsInUse_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.in.Settings["postgresqlPrograms"] = testkit.Programs()
	r.must(r.start())
	for _, step := range []struct {
		database, statements string
		want                 types.CollationUse
	}{
		{"postgres", `CREATE TABLE public.t (a text PRIMARY KEY, b text COLLATE "de-x-icu"); CREATE INDEX ON public.t (a COLLATE "C")`, types.CollationUse{}},
		{"postgres", `CREATE INDEX by_b ON public.t (b); CREATE INDEX early ON public.t (a) WHERE a < 'm' COLLATE "sv-x-icu"`,
			types.CollationUse{ICU: "public.by_b in postgres; public.early in postgres"}},
		{"postgres", `DROP INDEX public.early; UPDATE pg_collation SET collversion = '1' WHERE collname = 'de-x-icu'`, // as after an upgrade of ICU
			types.CollationUse{ICU: "public.by_b in postgres", Stale: "public.by_b in postgres"}},
		{"postgres", `REINDEX INDEX public.by_b; ALTER COLLATION "de-x-icu" REFRESH VERSION`, types.CollationUse{ICU: "public.by_b in postgres"}},
		{"postgres", "DROP TABLE public.t", types.CollationUse{}},
		{"postgres", "CREATE DATABASE shop TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de'", types.CollationUse{ICU: "database shop"}},
		{"shop", "CREATE TABLE public.u (a text PRIMARY KEY); UPDATE pg_database SET datcollversion = '1' WHERE datname = 'shop'",
			types.CollationUse{ICU: "public.u_pkey in shop", Stale: "public.u_pkey in shop"}},
		{"shop", "ALTER DATABASE shop REFRESH COLLATION VERSION", types.CollationUse{ICU: "public.u_pkey in shop"}},
		{"postgres", "UPDATE pg_database SET datallowconn = false, datcollate = 'de_DE.UTF-8', datlocprovider = 'c', datcollversion = NULL WHERE datname = 'shop'",
			types.CollationUse{LibC: "database shop"}},
	} {
		r.want(step.database, step.statements, "")
		if got, err := r.Collations(ctx, r.in.StateDir); err != nil || got != step.want {
			t.Fatalf("after %s: %+v, want %+v: %v", step.statements, got, step.want, err)
		}
	}
	if all := Installations(ctx); !slices.ContainsFunc(all, func(x types.Installation) bool { return x.ICU != "" }) {
		t.Errorf("no version of ICU in %+v", all)
	}
}
