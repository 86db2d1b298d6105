package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const bothVersions = "15:glibc 2.36:,17:glibc 2.36:"

func (c pgCluster) runsVersion(want string) {
	c.t.Helper()
	c.says(types.PostgreSQLVersion.In(c.Instance("pg").Spec.Settings), want)
}

func TestDefaultVersionNeverChanges(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Announce(types.AttrPostgreSQL, bothVersions, "n1")
	c.says(c.Plan(pgOn("n1", "")).Changes, "PostgreSQL 17")
	c.replicated("")
	c.runsVersion("15")
	c.Announce(types.AttrPostgreSQL, "17:glibc 2.36:", "n2", "n3")
	c.Unchanged(pgOn("n1", "replicas = 1"))
	c.refuses(pgOn("n3", "replicas = 1"), "n3: pg: the node has PostgreSQL 17, but the data needs version 15")
	c.says(plan.CheckSwitchovers(config.ParseKnown, c.S, "default", "id-n1"), "pg cannot leave n1", "PostgreSQL 17")
	c.Run(modeltest.Service("other", ""))
	c.Run(pgOn("", ""))
	c.runsVersion("15")
}

func TestMajorUpgrade(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Run(pgOn("n1", "version = 15"))
	web, raised := c.Instance("web").Key, pgOn("n1", "version = 17")
	c.refuses(raised, "needs both versions 15 and 17")
	c.Announce(types.AttrPostgreSQL, bothVersions, "n1")
	c.says(c.Plan(raised).Notes, "its clients are stopped")
	c.says(c.Plan(raised).Changes, "version changed to 17", "converted", "restart web")
	c.Deploy(raised)
	c.Unchanged(raised)
	for i := 0; i < 20 && c.Instance("pg").Phase != state.Starting; i++ {
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	if c.S.Instances.At(web).Phase.Alive() {
		t.Fatal("the client runs during the conversion")
	}
	c.Fail("pg")
	c.Decide()
	c.says(c.S.Custody.At(modeltest.Server).Wanted, "state")
	c.Data = "converted"
	c.Settle()
	c.runsVersion("15")

	c.Data = "before"
	before := c.S.Systems.At("default")
	c.Run(raised)
	c.Unchanged(pgOn("n1", ""))
	c.refuses(pgOn("n1", "version = 15"), "was written by PostgreSQL 17", "rollback --with-state")
	c.rollBack(before.Intent)
	c.runsVersion("17")
	if returns, lack := c.Back(before.Generation); len(returns) != 1 || returns[0].Snapshot != "before" || len(lack) > 0 {
		t.Fatalf("%v %v", returns, lack)
	}
	c.Settle()
	c.runsVersion("15")
}

func TestDatabaseMovesBetweenServers(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 1)
	const plain = `service "db" { type = "postgresql-database" }` + "\n"
	hosted := strings.Replace(modeltest.HostedDatabase, `"server"`, `"pg"`, 1)
	second := plain + `service "second" { type = "postgresql" }`
	c.Run(plain)
	for i, text := range []string{second, hosted, modeltest.CarriedDatabase(""), second, hosted, second, plain, second} {
		c.says(c.Plan(text).Changes, "its data is dumped")
		c.Data += "x"
		c.Run(text)
		if db := c.Instance("db"); len(c.SnapshotsOf("db")) != i+1 || !c.S.Custody.At(db.CustodyKey()).IsWith(db.InstanceSpec) {
			t.Fatalf("step %d: %v, %+v", i, c.SnapshotsOf("db"), c.S.Custody.At(db.CustodyKey()))
		}
		c.Unchanged(text)
	}
	c.Run(modeltest.Service("other", ""))
	c.refuses(plain, "is in second, and cannot be moved because the service is not running there")
}

func TestDatabaseDoesNotMoveIntoAnOlderServer(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 1)
	c.Announce(state.AttrServerVersions, types.PostgreSQL+": postgresql 17.2", "n1")
	c.Run(`service "db" { type = "postgresql-database" }`)
	e := inventory.CheckLoads(c.S, c.MustCompose(modeltest.CarriedDatabase("")).Instances, nil)
	if e == nil {
		t.Fatal("not refused")
	}
	c.says(e.Hint(), `"pg" with version 17 or later`)
}

func TestServerIsCheckedWhenItIsComposed(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 1)
	c.Announce("fast", "off", "n1")
	c.refuses(modeltest.CarriedDatabase(`settings = { fsync = node.fast }`), `"fsync"`, "could lose")
	text := strings.Replace(modeltest.CarriedDatabase(`settings = { Auto_Explain.log_analyze = true }`), `{ type = "postgresql-database" }`,
		"{\n type = \"postgresql-database\"\n state {\n copies = 3\n take_over = \"1m\"\n}\n}", 1)
	c.says(c.Plan(text).Warnings, "take_over of db has no effect")
	c.Run(text)
	c.says(c.Instance("pg").Spec.Settings, "auto_explain.log_analyze:true")
	c.says(c.S.PolicyOf(modeltest.Server).Copies, "3")
}

func TestReplicaNodeGetsTheSecretsOfItsServer(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Must(state.SetSecret{System: "default", Name: "key", Version: state.SecretVersion{Number: 1, Box: []byte("box"), Key: []byte("key")}})
	c.replicated(`settings = { "app.key" = secret.key }`)
	c.says(state.UnsealedSecrets(c.S), "key 1 id-n2")
}

// The settings vary the order of the instances' keys.
func TestRollbackWithStateReturnsACarriedDatabase(t *testing.T) {
	t.Parallel()
	for _, digit := range "12345678" {
		c, text := newPGCluster(t, 1), modeltest.CarriedDatabase(`settings = { work_mem = "`+string(digit)+`MB" }`)
		c.Run(text)
		before := c.S.Systems.At("default").Generation
		c.Deploy(strings.NewReplacer(`["run"]`, `["damage"]`, "MB", "0MB").Replace(text))
		c.AddSnapshot("db", state.Snapshot{ID: "before", Before: before + 1})
		c.Settle()
		if returns, lack := c.Back(before); len(returns) != 1 || returns[0].Snapshot != "before" || len(lack) > 0 {
			t.Errorf("%c: returns %v, lacks %v", digit, returns, lack)
		}
	}
}
