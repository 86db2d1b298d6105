package access

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Right is a level of access. Each level includes the lower ones.
type Right int

// Rights.
const (
	Nothing Right = iota
	Look          // read State, as every member can
	See           // read logs and events
	Deploy        // change what runs, and read and change its data
	Operate       // change the cluster: machines, people, tokens
)

func (r Right) String() string {
	return [...]string{"do nothing", "look", "see logs", "deploy", "operate the cluster"}[r]
}

// action returns the words for a right in a refusal. Programs may rely on the texts of String, which therefore stay.
func (r Right) action() string {
	if r == Look {
		return "read the cluster state"
	}
	return r.String()
}

// rightsOf maps the roles of people to rights. A revoked person has no role.
var rightsOf = map[string]Right{state.RoleAdmin: Operate, state.RoleDeployer: Deploy, state.RoleReader: See}

// Routes are requests of the API that need the same right, by method and path.
type Routes map[string]http.HandlerFunc

// Guard checks the rights of callers before their requests reach a handler.
type Guard struct {
	Node   string // id of this one
	State  func() *state.State
	Leader func() string
	Refuse func(http.ResponseWriter, error)
	Record func(api.Event) // audits the changes requested here, sign-ins, and all requests refused to a person

	SignIns *SignIns // optional
	// Outlive returns a context that ends with the server instead of the request. It is needed for a Result with Later.
	Outlive func(request context.Context) (context.Context, context.CancelFunc)

	Read    func(context.Context) (*state.State, error) // returns State as new as the leader's; needed for API tokens
	Address func() string                               // where people log in at this node; optional
}

// rightOf returns the caller's right, and a description of the caller for a refusal. While there is no leader, a local
// caller on a worker has all rights: the cluster may have to be rebuilt there. That is safe because other nodes check
// this node's requests themselves.
func rightOf(by caller, s *state.State, self, leader string) (Right, string) {
	switch n := s.Nodes.At(self); {
	case by.refused != "":
		return Nothing, by.refused
	case by.node != "" && isManager(s, by.node), by.node == "" && by.person == "" && (n.Server || n.ID == "" || leader == ""):
		return Operate, ""
	case by.node != "":
		return Look, s.NodeName(by.node) + " is a worker"
	case by.person != "":
		p, _ := s.Principal(by.person)
		if p.Role == state.RoleMetrics {
			return Nothing, by.name + " is for metrics only"
		}
		return rightsOf[p.Role], fmt.Sprintf("%s is %s", by.name, cmp.Or(p.Role, "no longer authorised (the access was revoked)"))
	default:
		return See, n.Name + " is a worker"
	}
}

func isManager(s *state.State, node string) bool {
	return s.IsMember(node) && s.Nodes.At(node).Server
}

// subject is what a request is about, as far as requests have that in common.
type subject struct {
	System   string   `json:"system"`
	Kind     string   `json:"kind"`
	Node     string   `json:"node"`
	Name     string   `json:"name"`
	Role     string   `json:"role"`
	Alert    string   `json:"alert"`
	Code     string   `json:"code"`
	Timing   string   `json:"timing"`
	Service  string   `json:"service"`
	Services []string `json:"services"`
	auditedRequestDetails

	body []byte
}

func (a subject) String() string {
	words := append([]string{a.Kind, a.Name, a.Role, a.Timing, a.Alert, a.Code, a.Node, a.Service}, a.Services...)
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}

// about reads what a request is about, and leaves its body as it was. It reads where the handler does: the body of a POST, else the query.
func about(r *http.Request) (a subject, err error) {
	if r.Method != http.MethodPost {
		return subject{System: r.URL.Query().Get("system"), Service: r.URL.Query().Get("service")}, nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, api.MaxRequest+1))
	if err != nil {
		return a, &api.Error{Code: api.CodeUsage, Message: "read the request: " + err.Error()}
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	_ = json.Unmarshal(body, &a) // the handler says what is wrong with it
	a.body = body
	return a, nil
}

// MaySee reports whether the caller may be told of a system. "" stands for the cluster itself.
func MaySee(ctx context.Context, s *state.State, system string) bool {
	person := callerOf(ctx).person
	p, known := s.Principal(person)
	return person == "" || known && (system == "" || p.May(system))
}

// MayCopy reports whether the caller may make anonymised copies of a system.
func MayCopy(ctx context.Context, s *state.State, system string) bool {
	p, known := s.Principal(callerOf(ctx).person)
	return MaySee(ctx, s, system) || known && p.MayCopy(system)
}

// MaySeeAll reports whether the caller is not limited to some systems.
func MaySeeAll(ctx context.Context, s *state.State) bool {
	p, _ := s.Principal(callerOf(ctx).person)
	return MaySee(ctx, s, "") && len(p.Systems) == 0
}

// IsAdmin reports whether the caller is an admin, or is not a user at all. The routes' own rights limit nodes and local callers.
func IsAdmin(ctx context.Context, s *state.State) bool {
	person := callerOf(ctx).person
	p, _ := s.Principal(person)
	return person == "" || p.Role == state.RoleAdmin
}

// Rule is what a Guard must know of a route.
type Rule struct {
	Needs      Right // for the system that the request names, unless the route is OfNoSystem
	OfNoSystem bool
	// FiltersBySystem refuses a request that names another system, although the route is OfNoSystem. An empty answer would say that the system has nothing.
	FiltersBySystem bool

	Operation string // the route's id
	Summary   string // names the action in the audit log, unless actions.go has better words
	Judge     Judge  // nil if a status of success means that the work is done
}

// Protect wraps a handler so that it serves only callers with the necessary right, and audits their requests.
func (g Guard) Protect(rule Rule, handler http.HandlerFunc) http.HandlerFunc {
	needs := rule.Needs
	return func(w http.ResponseWriter, req *http.Request) {
		by, s := callerOf(req.Context()), g.State()
		a, err := subject{}, error(nil)
		if by.node == "" && (needs > Look || by.person != "") {
			a, err = about(req)
		}
		if err == nil {
			err = g.recheckAPIToken(req.Context(), by, needs)
		}
		p, _ := s.Principal(by.person)
		scrapes := p.Role == state.RoleMetrics && needs == Look && slices.Contains(metricsRolePaths, req.URL.Path)
		if has, who := rightOf(by, s, g.Node, g.Leader()); err == nil && has < needs && !scrapes {
			err = &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: %s, and so may not %s", who, needs.action()), Hint: g.remedy(by, needs, req.URL.Path)}
		}
		if err == nil && !p.May(cmp.Or(a.System, api.DefaultSystem)) && (!rule.OfNoSystem || rule.FiltersBySystem && a.System != "") {
			err = &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("refused: %s is %s of %s only, and has no access to other systems", p.Name, p.Role, strings.Join(p.Systems, ", ")),
				Hint: "Name the system: --system " + strings.Replace(p.Systems[0], "*", "NAME", 1)}
		}
		isUser := by.person != "" && p.Role != state.RoleMetrics // workers see the tokens for metrics, and could flood the log
		if isUser && p.Role != "" && g.SignIns != nil && g.SignIns.begins(by, time.Now()) {
			g.Record(signInEntry(by, ownerOf(s, by.person), p.Role))
		}
		changes := by.node == "" && p.Role != state.RoleMetrics && isAudited(req, needs)
		switch {
		case err != nil:
			if isUser || changes {
				failure := &api.Error{Message: err.Error()}
				errors.As(err, &failure)
				g.describe(req, rule, s, a).note(resultOfError(failure), true)
			}
			g.Refuse(w, err)
		case changes:
			g.serveAndNote(w, req, g.describe(req, rule, s, a), rule.Judge, handler)
		default:
			answer := &watched{ResponseWriter: w}
			if handler(answer, req); isUser && answer.status == http.StatusForbidden { // some handlers check further rights
				g.describe(req, rule, s, a).note(resultOfError(answer.failure()), true)
			}
		}
	}
}

// remedy tells a caller how to get a right. A local caller lacks one only on a worker.
func (g Guard) remedy(by caller, needs Right, path string) string {
	if by.person != "" || by.node != "" || by.refused != "" || g.Address == nil || api.ConcernsAskedNode(path) {
		return "Ask an admin, or run this on a manager; isonomia members lists the managers."
	}
	role := state.RoleDeployer
	if needs == Operate {
		role = state.RoleAdmin
	}
	return fmt.Sprintf("Log in, and repeat the command. On a manager:\n  isonomia people invite NAME --role %s > token.txt\n"+
		"Then here:\n  isonomia login NAME@%s --token-file token.txt", role, g.Address())
}

// MayCompose returns an error unless a node may ask the leader for a new generation. A worker may only ask to replace
// its own failing instance, whose key is useless.
func MayCompose(s *state.State, node, useless string) error {
	if isManager(s, node) || s.IsMember(node) && useless != "" && s.Instances.At(useless).Node == node {
		return nil
	}
	return &api.Error{Code: api.CodeDenied, Message: s.NodeName(node) + " is a worker node, and cannot plan deployments"}
}

// OfManager returns an error unless a request comes from a manager.
func OfManager(ctx context.Context, s *state.State) error {
	if isManager(s, Node(ctx)) {
		return nil
	}
	return &api.Error{Code: api.CodeDenied, Message: "only managers may make this request"}
}

// OfUser returns an error unless a request comes from a manager, or from a node with the service or one of its
// dependents. During an update that endangers the service's data, any node of its system counts, because each waits for that snapshot.
func OfUser(ctx context.Context, s *state.State, system, service string) error {
	hasInstance := false
	for _, r := range s.Instances.Prefix(Node(ctx) + "/") {
		for _, on := range r.DependsOn {
			if d, ok := s.Dependency(on); ok && d.System == system && d.Service == service {
				return nil
			}
		}
		hasInstance = hasInstance || r.System == system
	}
	for component := range timelines.SavedBy(s, s.UpdateUnderWay(system)) {
		if _, name, _ := state.SplitCustodyKey(component); name == service && hasInstance {
			return nil
		}
	}
	return OfHolder(ctx, s, system, service)
}

// OfHolder returns an error unless a request comes from a manager, or from a node that a service is to run on.
func OfHolder(ctx context.Context, s *state.State, system, service string) error {
	for _, r := range s.ServiceInstances(system, service) {
		if r.Node == Node(ctx) {
			return nil
		}
	}
	return OfManager(ctx, s)
}
