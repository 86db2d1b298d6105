package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

var (
	traefikMatcher  = pattern(`(!?\w+)\(([^()]*)\)`)
	traefikArgument = pattern("[`\"]([^`\"]+)[`\"]")
)

// traefikLabels has the labels of a service, with keys in lower case.
type traefikLabels map[string]string

// traefikHint returns the ingress that does what a service's labels ask of Traefik 2 or 3; "" if they route nothing.
func traefikHint(s types.ServiceConfig) string {
	labels := traefikLabels{}
	for _, given := range []types.Labels{s.Labels, cmp.Or(s.Deploy, &types.DeployConfig{}).Labels} {
		for key, value := range given {
			labels[strings.ToLower(key)] = value
		}
	}
	var entries, left []string
	for _, key := range state.SortedKeys(labels) {
		router, isRule := strings.CutSuffix(key, ".rule")
		if !isRule || !strings.HasPrefix(router, "traefik.http.routers.") {
			continue
		}
		hosts, paths, plain := readTraefikRule(labels[key])
		if !plain {
			left = append(left, "the rule "+labels[key])
			continue
		}
		if middlewares := labels[router+".middlewares"]; middlewares != "" {
			left = append(left, "the middlewares "+middlewares)
		}
		for _, host := range hosts {
			for _, path := range paths {
				entries = append(entries, fmt.Sprintf("{host: %q%s, port: %s}", host, path, labels.port(router, s)))
			}
		}
	}
	if slices.Sort(entries); len(entries) == 0 || labels["traefik.enable"] == "false" {
		return ""
	}
	hint := "To replace Traefik's labels, write x-isonomia: {ingress: [" + strings.Join(slices.Compact(entries), ", ") + "]}"
	if len(left) > 0 {
		hint += " That leaves out " + strings.Join(left, " and ") + "."
	}
	return hint
}

// readTraefikRule returns the hosts of a rule, and its prefixes as parts of an entry. plain is false if it asks for more than
// each of the hosts with each of the prefixes.
func readTraefikRule(rule string) (hosts, paths []string, plain bool) {
	const most = 32
	for _, matcher := range traefikMatcher().FindAllStringSubmatch(rule, -1) {
		for _, argument := range traefikArgument().FindAllStringSubmatch(matcher[2], -1) {
			switch matcher[1] {
			case "Host":
				hosts = append(hosts, argument[1])
			case "PathPrefix":
				paths = append(paths, fmt.Sprintf(", path: %q", argument[1]))
			default:
				return nil, nil, false
			}
		}
	}
	mixed := len(paths) > 0 && len(hosts) > 1 && strings.Contains(rule, "||") || strings.Contains(rule, "!")
	if len(paths) == 0 {
		paths = []string{""}
	}
	return hosts, paths, len(hosts) > 0 && !mixed && len(hosts)*len(paths) <= most
}

// port returns the port of a router's service, or a word for the reader to replace.
func (labels traefikLabels) port(router string, s types.ServiceConfig) string {
	const prefix, suffix = "traefik.http.services.", ".loadbalancer.server.port"
	service, _, _ := strings.Cut(strings.ToLower(labels[router+".service"]), "@")
	var named []string
	for key, port := range labels {
		if key == prefix+service+suffix || service == "" && strings.HasPrefix(key, prefix) && strings.HasSuffix(key, suffix) {
			named = append(named, port)
		}
	}
	for _, ports := range [][]int{numbers(named), declaredPorts(&s)} {
		if len(ports) == 1 {
			return fmt.Sprint(ports[0])
		}
	}
	return "PORT"
}
