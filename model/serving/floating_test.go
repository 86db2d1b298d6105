package serving_test

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestHolder(t *testing.T) {
	t.Parallel()
	const usual = plainHTTP + asksForIt
	cutOff, unable := state.Obstacle{Kind: state.ObstacleCutOff, Host: shop}, state.Obstacle{Kind: state.ObstacleAddress, Host: floats}
	for name, test := range map[string]struct {
		ingress, holder string
		happens         func(cluster)
		want            string
	}{
		"the first":                  {usual, "", all(), "id-n1"},
		"a manager first":            {usual, "", edits("n1", func(n *state.Node) { n.Server = false }), "id-n2"},
		"one that has reported":      {usual, "", func(c cluster) { c.Must(state.ReportEntrance{Node: "id-n1"}) }, "id-n2"},
		"it does not move back":      {usual, "id-n3", all(), "id-n3"},
		"a death":                    {usual, "id-n1", dies("n1"), "id-n2"},
		"cut off from the instances": {usual, "id-n1", meets("n1", cutOff), "id-n2"},
		"in another network":         {usual, "id-n1", all(dies("n1"), meets("n2", unable)), "id-n3"},
		"a drain":                    {usual, "id-n1", drains("n1"), "id-n2"},
		"all are drained":            {usual, "id-n2", drains("n1", "n2", "n3"), "id-n2"},
		"drained beats dead":         {usual, "id-n1", all(dies("n1", "n2"), drains("n3")), "id-n3"},
		"nobody can serve":           {usual, "id-n2", all(dies("n2", "n3"), meets("n1", cutOff)), "id-n2"},
		"a stranger has it":          {usual, "id-n1", meets("n1", state.Obstacle{Kind: state.ObstacleAddressTaken, Host: floats}), "id-n1"},
		"other nodes":                {usual + `nodes = ["n3"]`, "id-n1", all(), "id-n3"},
		"no certificate yet":         {asksForIt, "", all(), "id-n1"},
		"nobody asks for it":         {plainHTTP, "id-n1", all(), ""},
	} {
		c := published(t, test.ingress)
		test.happens(c)
		if got := serving.Holder(c.S, state.Address{IP: floats, Node: test.holder, Floating: &state.Floating{}}); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

func TestClaims(t *testing.T) {
	t.Parallel()
	for want, floating := range map[string]state.Floating{
		"[{10.0.0.50 true false}] [{10.0.0.50 false false}] []": {},
		"[{10.0.0.50 true true}] [{10.0.0.50 true true}] []":    {Hook: []string{"/assign"}},
		"[] [] []": {Systems: []string{"other"}},
	} {
		c := published(t, plainHTTP+asksForIt+`nodes = ["n1", "n2"]`)
		sets(state.Address{IP: floats, Node: "id-n1", Floating: &floating})(c)
		if got := fmt.Sprint(serving.Claims(c.S, "id-n1"), serving.Claims(c.S, "id-n2"), serving.Claims(c.S, "id-n3")); got != want {
			t.Errorf("%+v: %s, want %s", floating, got, want)
		}
	}
}
