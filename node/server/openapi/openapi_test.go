package openapi

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/route"
)

const root = "../../.."

type tree struct {
	api.Node
	*api.Quorum
	Name     int                `json:"name"` // hides that of Node
	Parent   *tree              `json:"parent"`
	Children []tree             `json:"children,omitempty"`
	Weights  map[string]float64 `json:"weights"`
	Gaps     []*bool            `json:"gaps,omitempty"`
	Address  netip.Addr         `json:"address,omitzero"`
	Age      time.Duration      `json:"age,omitempty"`
	Data     []byte             `json:"data,omitempty"`
	Hidden   string             `json:"-"`
}

func TestSchemasFollowEncodingJSON(t *testing.T) {
	t.Parallel()
	s := newSchemas(Config{Root: root})
	s.schemaOf(reflect.TypeFor[tree]())
	schema := s.components["tree"].Value
	for name, want := range map[string]string{
		"id":       `{"type":"string"}`,
		"lost":     `{"type":"boolean"}`,
		"name":     `{"format":"int64","type":"integer"}`,
		"parent":   `{"allOf":[{"$ref":"#/components/schemas/tree"}],"nullable":true}`,
		"children": `{"items":{"$ref":"#/components/schemas/tree"},"type":"array"}`,
		"weights":  `{"additionalProperties":{"format":"double","type":"number"},"nullable":true,"type":"object"}`,
		"gaps":     `{"items":{"nullable":true,"type":"boolean"},"type":"array"}`,
		"address":  `{"type":"string"}`,
		"age":      `{"$ref":"#/components/schemas/Duration"}`,
		"data":     `{"format":"byte","type":"string"}`,
		"-":        "null",
	} {
		if got, err := json.Marshal(schema.Properties[name]); string(got) != want {
			t.Errorf("%s: %s, %v; want %s", name, got, err, want)
		}
	}
	if got := strings.Join(schema.Required, " "); got != "name parent weights id" {
		t.Errorf("required: %s", got)
	}
}

func TestWrongDescriptionsAreRefused(t *testing.T) {
	t.Parallel()
	type Error struct{}
	for want, spoil := range map[string]func(*route.Route){
		"<nil>":             func(*route.Route) {},
		"a Summary":         func(rt *route.Route) { rt.Summary = "" },
		"an Answer":         func(rt *route.Route) { rt.Answer = route.Content{} },
		"a Right":           func(rt *route.Route) { rt.Right = access.Nothing },
		"same operation id": func(rt *route.Route) { rt.ID = "a" },
		"twice":             func(rt *route.Route) { rt.Pattern = "POST /a" },
		"path parameters":   func(rt *route.Route) { rt.Pattern = "POST /b/{id}" },
		`no field "nod"`:    func(rt *route.Route) { rt.Body = route.JSON[api.DrainRequest]("nod") },
		"MarshalJSON":       func(rt *route.Route) { rt.Answer = route.JSON[big.Int]() },
		"different names":   func(rt *route.Route) { rt.Answer = route.JSON[Error]() },
	} {
		routes := []route.Route{
			{Pattern: "POST /a", Right: access.Look, ID: "a", Summary: "A", Answer: route.Empty()},
			{Pattern: "POST /b", Right: access.Look, ID: "b", Summary: "B", Answer: route.Empty()},
		}
		spoil(&routes[1])
		_, err := Document(t.Context(), Config{Root: root, Groups: []route.Group{{Name: "All", Routes: routes}}, StatusOf: func(string) int { return http.StatusConflict }})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
