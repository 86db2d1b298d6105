package access

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// auditedRequestDetails are the parts of a request without which its audit entry would mislead.
type auditedRequestDetails struct {
	Instances  int    `json:"instances"`
	To         any    `json:"to"` // a generation, or the name of a node
	WithState  bool   `json:"with_state"`
	Generation uint64 `json:"generation"`
	Snapshot   uint64 `json:"snapshot"`
	TakeOver   bool   `json:"take_over"`
	Force      bool   `json:"force"`
	Undo       bool   `json:"undo"`

	With *api.Stores `json:"with"`

	KeepSecrets bool `json:"keep_secrets"`

	Signal string `json:"signal"`

	On    bool     `json:"on"`
	Hosts []string `json:"hosts"`

	User   string `json:"user"`
	Path   string `json:"path"`
	Upload bool   `json:"upload"`
	Port   string `json:"port"`

	WithSecrets bool `json:"with_secrets"`

	Dismiss bool     `json:"dismiss"`
	Paths   []string `json:"paths"`

	DryRun bool   `json:"dry_run"`
	Digest string `json:"digest"`

	Remote     string                     `json:"remote"`
	FromSystem string                     `json:"from_system"`
	CopyOf     string                     `json:"copy_of"`
	FromBackup string                     `json:"from_backup"`
	Address    string                     `json:"address"`
	Host       string                     `json:"host"`
	Values     map[string]json.RawMessage `json:"values"` // of secrets; only their names are kept
}

const maintenancePath = "/v1/ingress/maintenance"

// actionsThatChange has the words for routes that change something, or give access to data. The names in the request follow them.
var actionsThatChange = map[string]string{
	"abort": "abort the deployment", "build": "build", "adoptRecords": "adopt the DNS records of", "addAddress": "add the address", "removeAddress": "remove the address",
	"getModel": "read the model", "exec": "exec", "execAs": "exec", "drainNode": "drain", "leaveCluster": "leave the cluster:", "removeNode": "remove the node",
	"startEmpty": "start with empty data:", "promote": "promote a replica of", "copySnapshot": "copy a snapshot of", "copyForRestore": "copy snapshots for a restore",
	"diffSnapshots": "compare snapshots of", "exportSnapshot": "export a snapshot of", "importSnapshot": "import a snapshot of",
	"beginImport": "begin an import into", "sendImport": "upload an import into", "pullImport": "import a host path:", "collectGarbage": "gc", "checkStores": "check the stores",
	"addRemote": "add the backup remote", "changeRemote": "change the backup remote", "removeRemote": "remove the backup remote",
	"runBackup": "backup run", "pruneBackups": "backup prune", "pruneAsPlanned": "backup prune", "checkBackups": "backup check",
	"runDrill": "drill", "acceptShrink": "accept the smaller size of", "recoverQuorum": "recover the quorum", "reconstruct": "reconstruct the cluster",
	"setSecret": "set the secret", "importSecrets": "set the secrets", "revealSecret": "reveal the secret", "removeSecret": "remove the secret",
	"renewCertificate": "renew the certificate of", "setDNSHook": "set the DNS hook", "removeDNSHook": "remove the DNS hook",
	"addSilence": "silence alerts", "endSilence": "end the silence", "addReceiver": "add the alert receiver", "removeReceiver": "remove the alert receiver",
	"muteReceiver": "mute the alert receiver", "unmuteReceiver": "unmute the alert receiver", "testReceivers": "test alert receivers", "setAlertTiming": "set the timing of alerts",
	"configureCluster": "change the cluster's settings", "createAPIToken": "create the API token", "revokeAPIToken": "revoke the API token",
	"invitePerson": "invite", "revokePerson": "revoke the access of", "createJoinToken": "create a join token", "revokeJoinToken": "revoke the join token",
}

// operationsThatOnlyLook are audited, but neither change anything nor show a service's data. Clients repeat them, so their entries are folded.
var operationsThatOnlyLook = []string{"outlineProject", "planPreview", "compareDeployment", "checkImages", "planForward", "findHostPaths", "planCopySnapshot", "planRemote",
	"getDisks", "getProfile", "streamAudit"}

// action describes a request in the words of its sender, for the audit log.
func (a subject) action(req *http.Request, rule Rule) (words string, changesNothing bool) {
	if req.Method == http.MethodPost {
		words = a.describeAsCLICommand(req.URL.Path)
	}
	if words == "" {
		names := slices.Concat([]string{req.PathValue("name"), req.PathValue("id"), req.PathValue("address"), a.Name, a.Address, a.Host, a.Service}, a.Services,
			state.SortedKeys(a.Values), []string{a.Alert, a.Code, a.Timing, a.Node, a.Path})
		for _, part := range [][2]string{{"as ", a.Role}, {"to ", a.target()}, {"from remote ", a.Remote}, {"from system ", a.FromSystem}, {"from backup ", a.FromBackup}} {
			if part[1] != "" {
				names = append(names, part[0]+part[1])
			}
		}
		verb, isOwn := actionsThatChange[rule.Operation]
		if words = strings.Join(strings.Fields(strings.Join(names, " ")), " "); !isOwn {
			verb = strings.ToLower(rule.Summary[:min(1, len(rule.Summary))]) + rule.Summary[min(1, len(rule.Summary)):] + ":"
		}
		words = strings.TrimRight(verb+" "+words, ": ")
	}
	isPreview := a.DryRun && slices.Contains(operationsWithDryRun, rule.Operation) || a.Digest == "" && (rule.Operation == "recoverQuorum" || rule.Operation == "reconstruct")
	if isPreview {
		words += " (dry run)"
	}
	onlyLists := rule.Operation == "salvage" && !a.Dismiss && len(a.Paths) == 0
	return words, isPreview || onlyLists || slices.Contains(operationsThatOnlyLook, rule.Operation)
}

// operationsWithDryRun are those that heed dry_run. Any other would ignore the field, and so make a change that is recorded as a dry run.
var operationsWithDryRun = []string{"collectGarbage", "removeNode", "startEmpty", "beginRun", "recoverSite", "copyForRestore", "restorePath"}

// target returns the generation of a rollback, or the node of a promotion; "" if the request has none.
func (a subject) target() string {
	if number, ok := a.To.(float64); ok && number != 0 {
		return strconv.FormatFloat(number, 'f', -1, 64)
	}
	name, _ := a.To.(string)
	return name
}

// describeAsCLICommand describes a POST request whose details decide what it does. It returns "" for other requests.
func (a subject) describeAsCLICommand(path string) string {
	when := func(given bool, words ...any) string {
		if !given {
			return ""
		}
		return fmt.Sprint(words...)
	}
	snapshot := cmp.Or(a.Generation, a.Snapshot)
	from := when(snapshot != 0, " from snapshot ", snapshot)
	as := when(a.User != "", " as ", a.User)
	switch route := api.StepRoute(path); {
	case route == api.StepDrain && a.Undo:
		return "undo the drain of " + a.Node
	case path == maintenancePath:
		return strings.TrimSpace("maintenance " + cmp.Or(when(a.On, "on"), "off") + " " + strings.Join(a.Hosts, " "))
	case strings.HasPrefix(path, "/v1/exec") && as != "":
		return "exec " + a.Service + as
	case path == "/v1/snapshots/salvage" && a.Dismiss:
		return "dismiss the lost writes of " + a.Service + from
	case path == "/v1/snapshots/salvage" && len(a.Paths) > 0:
		return "recover the lost writes of " + a.Service + from + ": " + strings.Join(a.Paths, " ")
	case path == "/v1/snapshots/salvage":
		return "list the lost writes of " + a.Service + from
	case path == "/v1/previews":
		return "copy the data of system " + a.CopyOf
	case path == "/v1/project":
		return "read the Compose files" + when(a.WithSecrets, " and their secrets")
	case path == "/v1/project/outline":
		return "look up the deployed model"
	case path == "/v1/deploy/compare":
		return "compare a deployment with the stored values"
	case path == "/v1/run":
		return "run a command in " + a.Service + as
	case path == "/v1/run/begin":
		return "prepare a command in " + a.Service
	case path == "/v1/run/end":
		return "stop the one-off commands"
	case path == "/v1/signal":
		return "kill " + strings.Join(a.Services, " ") + " with " + a.Signal
	case path == "/v1/cp":
		return "cp " + cmp.Or(when(a.Upload, "to "), "from ") + a.Service + ":" + a.Path + as
	case strings.HasPrefix(path, "/v1/port-forward"):
		return "port-forward " + a.Service + when(a.Port != "", " ", a.Port) + when(path == "/v1/port-forward", ", a connection")
	case route == api.StepSnapshot:
		return "snapshot " + a.Service + describeSelectedDataStores(a.With)
	case path == "/v1/restore/path":
		return "restore " + a.Service + ":" + a.Path + from + when(a.FromSystem != "", " from system ", a.FromSystem) + when(a.FromBackup != "", " from backup ", a.FromBackup)
	case route == api.StepRestore:
		return "restore " + a.Service + from + describeSelectedDataStores(a.With) + when(a.TakeOver, ", by take-over") + when(a.Force, ", forced")
	case route != api.StepDeploy:
		return ""
	case a.Kind == "" || a.Kind == state.KindDeploy:
		return "deploy"
	case a.Kind == state.KindRollback:
		return "rollback" + when(a.target() != "", " to generation ", a.target()) + when(a.WithState, ", with state") + when(a.KeepSecrets, ", keeping secrets")
	}
	return strings.TrimSpace(a.Kind+" "+strings.Join(a.Services, " ")) + when(a.Kind == state.KindScale, " to ", a.Instances) + from + when(a.Node != "", " on ", a.Node) + describeSelectedDataStores(a.With)
}

func describeSelectedDataStores(with *api.Stores) string {
	if len(with.All()) == 0 {
		return ""
	}
	return ", with " + strings.Join(with.Services(), ", ")
}

// auditSystemAndService returns the system and the service by which the audit entry of a request is found.
func (a subject) auditSystemAndService(path string) (system, service string) {
	if service = a.Service; len(a.Services) == 1 {
		service = a.Services[0]
	}
	if service != "" || api.StepRoute(path) == api.StepDeploy || path == maintenancePath {
		return cmp.Or(a.System, api.DefaultSystem), service
	}
	return a.System, ""
}

// maxAuditFieldLength limits each part of an audit entry, in characters.
const maxAuditFieldLength = 2000

func truncateAuditField(text string) string { return fmt.Sprintf("%.*s", maxAuditFieldLength, text) }
