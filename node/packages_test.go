package node

import (
	"fmt"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasTree(t *testing.T, n *Node, tree string) bool {
	t.Helper()
	id, err := snapshotstore.ParseID(tree)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := n.store.HasTree(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

// The package of the generation before is still laid out, and a rollback runs it.
func TestRollbackToAPackage_Long(t *testing.T) {
	defer noLeak(t)()
	n := startNode(t, "n1", nil)
	defer n.stop()
	deploy := func(text string) string {
		t.Helper()
		pkg := putSource(t, n.Node, map[string]string{"data": text, "run": "#!/bin/sh\nread text < data\nexec sleep 1000\n"})
		n.deploy(fmt.Sprintf("service \"held\" {\n  type = \"process\"\n  package = \"./p\"\n  run {\n    command = [\"./run\"]\n    env = { TEXT = %q }\n  }\n}\n", text),
			map[string]string{"held": pkg})
		return pkg
	}
	first, second := deploy("one"), deploy("two")
	if !exists(n.dir.join("packages", first)) || !exists(n.dir.join("packages", second)) {
		t.Errorf("the old one is there: %v, the new one: %v", exists(n.dir.join("packages", first)), exists(n.dir.join("packages", second)))
	}
	plan, err := n.Plan(t.Context(), api.PlanRequest{Kind: "rollback"})
	if err == nil {
		_, err = n.Deploy(t.Context(), api.DeployRequest{PlanRequest: api.PlanRequest{Kind: "rollback"}, Proposal: "back", Base: plan.Base, Digest: plan.Digest})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.settled()
	for _, inst := range n.fsm.State().Instances.All() {
		if !inst.Obsolete && inst.Spec.Package != first {
			t.Errorf("it runs package %.12s, not %.12s", inst.Spec.Package, first)
		}
	}
}
