package server

import (
	_ "embed"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/route"
)

//go:generate go test -run TestRoutesAreDocumented . -update

// openAPI is generated from this file and from the types that it names.
//
//go:embed openapi.json
var openAPI []byte

func getOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", route.MediaJSON)
	_, _ = w.Write(openAPI)
}

// Routes returns the routes of the public API, grouped by the access right that each needs.
func (n *Server) Routes() map[access.Right]access.Routes {
	byRight := map[access.Right]access.Routes{}
	for _, group := range n.routeGroups() {
		for _, rt := range group.Routes {
			if byRight[rt.Right] == nil {
				byRight[rt.Right] = access.Routes{}
			}
			byRight[rt.Right][rt.Pattern] = rt.ServeHTTP
		}
	}
	return byRight
}

func (n *Server) routeGroups() []route.Group {
	return []route.Group{
		{Name: "Status", Summary: "Running services and current problems.", Routes: n.statusRoutes()},
		{Name: "Deployments", Summary: "Plan a change, deploy it, and follow it until it finishes.", Routes: n.deploymentRoutes()},
		{Name: "Ingress", Summary: "Published hosts, and the requests to them.", Routes: n.ingressRoutes()},
		{Name: "Packages", Summary: "Upload and build the files of services.", Routes: n.packageRoutes()},
		{Name: "Snapshots", Summary: "Save and restore the data of services.", Routes: n.snapshotRoutes()},
		{Name: "Backups", Summary: "Backups outside the cluster, and tests that they can be restored.", Routes: n.backupRoutes()},
		{Name: "Recovery", Summary: "Rebuild a cluster after nodes are lost.", Routes: n.recoveryRoutes()},
		{Name: "Secrets", Summary: "Passwords and keys, which only the services that use them receive.", Routes: n.secretRoutes()},
		{Name: "Certificates", Summary: "HTTPS for the hosts of the ingress.", Routes: n.certificateRoutes()},
		{Name: "Alerts", Summary: "Who is notified of problems, and when.", Routes: n.alertRoutes()},
		{Name: "Metrics", Summary: "Resource usage of nodes and services, and metrics for Prometheus.", Routes: n.metricsRoutes()},
		{Name: "Cluster", Summary: "Nodes and settings.", Routes: n.clusterRoutes()},
		{Name: "Access", Summary: "Users, tokens and the audit log.", Routes: n.accessRoutes()},
	}
}

// Parameters and other parts of descriptions that several API routes share.
var (
	systemParam     = route.Query[string]("system", "The system. Default: `default`.")
	serviceParam    = route.Query[string]("service", "The service.").Required()
	consistentParam = route.Query[bool]("consistent", "Return the leader's current cluster state, or fail with `no_quorum`.")
	tailParam       = route.Query[uint]("tail", "The number of most recent lines to start with. Default: 100.")
	followParam     = route.Query[bool]("follow", "Keep sending new lines.")
	receiverParam   = route.Path("name", "The receiver.")

	onlySystemParam  = route.Query[string]("system", "Return only entries for this system.")
	onlyServiceParam = route.Query[string]("service", "Return only entries for this service.")

	uploadHeader     = route.Header(api.UploadHeader, "A random identifier of the client. `gc` keeps this client's uploads and builds until `endUpload` is called.")
	staleHeader      = route.AnswerHeader(api.StaleHeader, "Set by a node that has no leader: the last time at which its copy of the cluster state was up to date.")
	unansweredHeader = route.AnswerHeader(api.UnansweredHeader, "The nodes that could not be queried, separated by commas.")

	upgradeHeaders = route.Params{route.Header("Connection", "`Upgrade`"), route.Header("Upgrade", "`"+api.ExecProtocol+"`").Required()}
	sessionFrames  = route.Upgrade("frames in both directions")

	tarArchive = route.Raw("a tar archive", "application/x-tar")
)

func snapshotParam(name string) route.Param {
	return route.Query[uint64](name, "The number of a snapshot. Default: the newest.")
}

func (n *Server) statusRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/systems", Right: access.Look, OfNoSystem: true, Handler: handle(n.getSystems),
		ID: "getOverview", Summary: "Show all systems and their problems",
		Params: route.Params{consistentParam},
		Answer: route.JSON[api.Overview](),
	}, {
		Pattern: "GET /v1/status", Right: access.Look, Handler: handle(n.getStatus),
		ID: "getStatus", Summary: "Show the instances of a system",
		Params: route.Params{systemParam, consistentParam, route.Query[bool]("traffic", "Add the traffic of each instance.")},
		Answer: route.JSON[api.Status](),
	}, {
		Pattern: "GET /v1/changes", Right: access.See, OfNoSystem: true, Handler: n.getChanges,
		ID: "streamChanges", Summary: "Stream notifications that the cluster has changed",
		Details: "A line with `changed` is sent whenever the cluster state, members, health or problems change. A heartbeat is sent after 5 seconds without a change.",
		Answer:  route.Stream[api.ChangeEvent](),
	}, {
		Pattern: "GET /v1/ports", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getPorts),
		ID: "listPorts", Summary: "List the reserved ports",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Reservation](),
	}, {
		Pattern: "GET /v1/logs", Right: access.See, Handler: n.streams.getLogs,
		ID: "streamLogs", Summary: "Read the output of services",
		Params: route.Params{systemParam, route.Query[string]("service", "The services, separated by commas. Default: all."), route.Query[string]("node", "Only the lines from this node."),
			tailParam, route.Query[time.Time]("since", "Only the lines from this time on."), route.Query[time.Time]("until", "Only the lines up to this time."),
			route.Query[string]("grep", "Only the lines that match this regular expression (RE2). It ignores case unless it has a capital letter."),
			route.Query[bool]("brief", "Shorten the lines that report process starts and exits, and omit them for jobs that succeed."),
			route.Query[bool]("containers", "Show a Compose project as Docker does: only the output of its present containers, with `tail` lines of each."),
			route.Query[bool]("gaps", "Send a line with `gap` when a node stops answering, instead of an error. While following, send another when the node is back."),
			route.Query[bool]("marks", "Also send lines without `stream`, whose `position` says how far a log has been sent. One without `service` follows those of each node."),
			route.Query[string]("from", "NODE/SERVICE/INDEX/POSITION of a line or mark, once for each log. Send all later lines of that log, whatever `tail` and `since` say."), followParam, unansweredHeader},
		Answer: route.Stream[api.LogLine]().OrError(),
	}, {
		Pattern: "GET /v1/events", Right: access.See, OfNoSystem: true, Handler: n.streams.merge(callEvents, n.streams.events),
		ID: "streamEvents", Summary: "Read the events of all nodes",
		Params: route.Params{onlySystemParam, onlyServiceParam, tailParam, followParam, unansweredHeader},
		Answer: route.Stream[api.Event](),
	}}
}

func (n *Server) deploymentRoutes() []route.Route {
	return []route.Route{{
		Pattern: "POST /v1/plan", Right: access.Look, Handler: handle(asked(n.postPlan)),
		ID: "plan", Summary: "Compute what a request would change",
		Body: route.JSON[api.PlanRequest](), Answer: route.JSON[api.Plan](),
	}, {
		Pattern: "POST /v1/deploy", Right: access.Deploy, Handler: handle(asked(n.postDeploy)),
		ID: "deploy", Summary: "Carry out a deployment plan",
		Details: "Send the request of the plan again, with the plan's `base` and `digest` and a random `proposal`. If the error is `stale`, as it is while another deployment runs, make a new plan.",
		Body:    route.JSON[api.DeployRequest]("proposal"), Answer: route.JSON[api.DeployReply](),
	}, {
		Pattern: "POST /v1/deploy/stamp", Right: access.Look, OfNoSystem: true, Handler: handle(asked(n.cfg.Deployer.Stamp)),
		ID: "getStamp", Summary: "Mark the beginning of a deployment",
		Details: "Ask before you read the files, and send the answer as `stamp` with the plan. The cluster then refuses to deploy those files over newer ones.",
		Body:    route.JSON[struct{}](), Answer: route.JSON[api.Stamp](),
	}, {
		Pattern: "POST /v1/deploy/turn", Right: access.Deploy, Handler: handle(asked(n.cfg.Deployer.Turn)),
		ID: "awaitTurn", Summary: "Queue behind the running deployment",
		Details: "Repeat the request once a second until `waits_for` is absent. Then make a new plan, and send the `ticket` with it.",
		Body:    route.JSON[api.TurnRequest]("ticket"), Answer: route.JSON[api.Turn](),
	}, {
		Pattern: "GET /v1/watch", Right: access.Look, Handler: n.getWatch,
		ID: "watch", Summary: "Follow a deployment until it ends",
		Details: "Read until `done` is true. A successful deployment has the `outcome` `settled`.",
		Params:  route.Params{systemParam, route.Query[uint64]("intent", "The `intent` number from the response of `deploy`.")},
		Answer:  route.Stream[api.WatchEvent](),
	}, {
		Pattern: "POST /v1/abort", Right: access.Deploy, Handler: handle(asked(n.cfg.Deployer.Abort)),
		ID: "abort", Summary: "Abort the running deployment",
		Body: route.JSON[api.AbortRequest](), Answer: route.JSON[api.DeployReply](),
	}, {
		Pattern: "GET /v1/graph", Right: access.Look, Handler: n.withStaleHeader(n.getGraph),
		ID: "getGraph", Summary: "Describe a system's services, dependencies and placement",
		Params: route.Params{systemParam, consistentParam, staleHeader},
		Answer: route.JSON[api.Graph](),
	}, {
		Pattern: "GET /v1/history", Right: access.Look, Handler: n.withStaleHeader(n.getHistory),
		ID: "listHistory", Summary: "List the deployed versions (generations) of a system",
		Params: route.Params{systemParam, consistentParam, route.Query[bool]("changes", "Add `diff` and `failure`."),
			route.Query[uint64]("generation", "Only this generation, with none of its changes omitted."), staleHeader},
		Answer: route.JSON[[]api.HistoryEntry](),
	}, {
		Pattern: "POST /v1/sequence", Right: access.Look, OfNoSystem: true, Handler: n.postSequence,
		ID: "runSequence", Summary: "Run several requests in order, even if the client disconnects",
		Details: "The steps run in order until one fails. Each step requires the same role as its own route.",
		Body:    route.JSON[api.SequenceRequest]("steps"), Answer: route.Stream[api.StepResult](),
	}, {
		Pattern: "GET /v1/model", Right: access.Deploy, Handler: n.withStaleHeader(n.getModel),
		ID: "getModel", Summary: "Get the files of the deployed model",
		Params: route.Params{systemParam, route.Query[uint64]("generation", "Default: the newest deployment that has succeeded."), consistentParam, staleHeader},
		Answer: route.JSON[api.Model](),
	}, {
		Pattern: "POST /v1/project", Right: access.Deploy, Handler: handle(asked(n.readProject)),
		ID: "readProject", Summary: "Read the Compose files of a deployment",
		Body: route.JSON[api.ProjectRequest](), Answer: route.JSON[api.DeployedProject](),
	}, {
		Pattern: "POST /v1/project/outline", Right: access.Deploy, Handler: handle(asked(n.outlineProject)),
		ID: "outlineProject", Summary: "Read a Compose deployment without its files and values",
		Details: "`model` is empty if no Compose project was deployed as the system.",
		Body:    route.JSON[api.ProjectRequest](), Answer: route.JSON[api.DeployedProject](),
	}, {
		Pattern: "POST /v1/deploy/compare", Right: access.Deploy, Handler: handle(asked(n.compareDeployment)),
		ID: "compareDeployment", Summary: "Find which secrets and Compose files a deployment would change",
		Body: route.JSON[api.CompareRequest](), Answer: route.JSON[api.Differences](),
	}, {
		Pattern: "GET /v1/images", Right: access.Look, Handler: n.withStaleHeader(n.getImages),
		ID: "listImages", Summary: "List the images that a system's services run",
		Params: route.Params{systemParam, consistentParam, staleHeader},
		Answer: route.JSON[[]api.ServiceImage](),
	}, {
		Pattern: "POST /v1/images/check", Right: access.Deploy, Handler: handle(asked(n.checkImages)),
		ID: "checkImages", Summary: "Make the node check registries for newer images",
		Body: route.JSON[api.CheckImagesRequest](), Answer: route.JSON[[]api.ServiceImage](),
	}, {
		Pattern: "POST /v1/exec", Right: access.Deploy, Handler: upgradeHandler(n.sessions.postExec),
		ID: "exec", Summary: "Run a command in a running service",
		Details: "A frame is a byte for its kind, a length of 4 bytes (big endian), and the data. See node/api/exec.go.",
		Params:  upgradeHeaders, Body: route.JSON[api.ExecRequest]("service"), Answer: sessionFrames,
	}, {
		Pattern: "POST /v1/exec-as", Right: access.Deploy, Handler: upgradeHandler(n.sessions.postExec),
		ID: "execAs", Summary: "Run a command in a service as another user",
		Details: "Deprecated: use `exec`, which is the same. The command and the nodes of release fd2b74a5 still send this request.",
		Params:  upgradeHeaders, Body: route.JSON[api.ExecRequest]("service"), Answer: sessionFrames,
	}, {
		Pattern: "POST /v1/run/plan", Right: access.See, Handler: handle(asked(n.sessions.planOneOff)),
		ID: "planRun", Summary: "Show where a one-off command would run",
		Body: route.JSON[api.OneOffRequest]("service"), Answer: route.JSON[api.OneOffPlan](),
	}, {
		Pattern: "POST /v1/run/begin", Right: access.Deploy, Handler: handle(asked(n.beginOneOff)),
		ID: "beginRun", Summary: "Prepare a container for a one-off command, from a model that is not deployed",
		Body: route.JSON[api.BeginOneOffRequest]("service", "text"), Answer: route.JSON[api.OneOff](),
	}, {
		Pattern: "POST /v1/run/end", Right: access.Deploy, Handler: handle(asked(n.endOneOffs)),
		ID: "endRuns", Summary: "Stop the one-off commands of a system",
		Body: route.JSON[api.EndOneOffsRequest](), Answer: route.JSON[[]string](),
	}, {
		Pattern: "POST /v1/run", Right: access.Deploy, Handler: upgradeHandler(n.sessions.postOneOffCommand),
		ID: "run", Summary: "Run a command in a fresh instance of a service",
		Details: "The frames have the same format as in `exec`.",
		Params:  upgradeHeaders, Body: route.JSON[api.OneOffRequest]("service"), Answer: sessionFrames,
	}, {
		Pattern: "POST /v1/cp", Right: access.Deploy, Handler: upgradeHandler(n.sessions.postCopy),
		ID: "copyFiles", Summary: "Copy files to or from a service",
		Details: "The frames have the same format as in `exec`, with a tar archive as input or output. The archive is complete only if the exit code is 0.",
		Params:  upgradeHeaders, Body: route.JSON[api.CopyRequest]("service", "path"), Answer: sessionFrames,
	}, {
		Pattern: "POST /v1/port-forward/plan", Right: access.Deploy, Handler: handle(asked(n.sessions.planPortForward)),
		ID: "planForward", Summary: "List the ports of a service that can be forwarded",
		Body: route.JSON[api.ForwardRequest]("service"), Answer: route.JSON[[]api.ForwardPort](),
	}, {
		Pattern: "POST /v1/port-forward", Right: access.Deploy, Handler: upgradeHandler(n.sessions.postPortForward),
		ID: "forward", Summary: "Connect to a port of a service",
		Details: "The frames have the same format as in `exec`. An empty frame closes that direction of the connection. See node/api/forward.go.",
		Params:  upgradeHeaders, Body: route.JSON[api.ForwardRequest]("service"), Answer: sessionFrames,
	}, {
		Pattern: "POST /v1/compose", Right: access.Look, Handler: handle(asked(n.postCompose)),
		Internal: true, // nodes use this internal route to pass a deployment to the leader
	}}
}

func (n *Server) ingressRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/ingress", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getIngresses),
		ID: "listIngresses", Summary: "List the active ingresses",
		Params: route.Params{onlySystemParam, staleHeader},
		Answer: route.JSON[[]api.Ingress](),
	}, {
		Pattern: "GET /v1/ingress/log", Right: access.See, Handler: handle(n.streams.getAccessLog),
		ID: "getAccessLog", Summary: "Read the access log of all nodes",
		Details: "To follow the log, repeat the request with the response's `cursor` as `after`.",
		Params: route.Params{systemParam, route.Query[bool]("all", "Include all systems, and requests for unknown hosts. Requires access to all systems."), onlyServiceParam,
			route.Query[string]("host", "Only requests for this host."), route.Query[string]("node", "Only requests that arrived at this node."),
			route.Query[uint]("status", "Only requests with this HTTP status or a higher one."), route.Query[time.Time]("since", "Only requests that ended from this time on."),
			route.Query[string]("slower_than", "Only requests whose `wait_seconds` exceed this duration, such as `500ms`."),
			route.Query[uint]("tail", "The number of most recent requests to return, at most 10000. Default: 100."), route.Query[string]("after", "Only requests that are newer than the response with this `cursor`.")},
		Answer: route.JSON[api.AccessLog](),
	}, {
		Pattern: "POST /v1/ingress/maintenance", Right: access.Deploy, Handler: handle(asked(n.postMaintenance)),
		ID: "setMaintenance", Summary: "Turn a system's maintenance page on or off",
		Body: route.JSON[api.MaintenanceRequest](), Answer: route.JSON[[]api.Ingress](),
	}, {
		Pattern: "POST /v1/ingress/adopt", Right: access.Deploy, Handler: handle(asked(n.adoptDNSRecords)),
		ID: "adoptRecords", Summary: "Replace a host's DNS records that the cluster did not create",
		Body: route.JSON[api.AdoptRequest]("host"), Answer: route.JSON[api.Adopted](),
	}, {
		Pattern: "GET /v1/addresses", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getPublicAddresses),
		ID: "listAddresses", Summary: "List the floating addresses, and the public addresses of nodes",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Address](),
	}, {
		Pattern: "POST /v1/addresses", Right: access.Operate, Handler: handle(asked(n.addPublicAddress)),
		ID: "addAddress", Summary: "Add a floating IP address, or a node's public address",
		Body: route.JSON[api.AddressRequest]("address"), Answer: route.JSON[[]api.Address](),
	}, {
		Pattern: "DELETE /v1/addresses/{address}", Right: access.Operate, Handler: handle(n.deletePublicAddress),
		ID: "removeAddress", Summary: "Remove an address",
		Params: route.Params{route.Path("address", "The IP address.")},
		Answer: route.JSON[[]api.Address](),
	}}
}

func (n *Server) packageRoutes() []route.Route {
	return []route.Route{{
		Pattern: "POST /v1/objects/missing", Right: access.Deploy, OfNoSystem: true, Handler: handle(n.postMissing),
		ID: "findMissingObjects", Summary: "List the package objects that the node is missing",
		Params: route.Params{uploadHeader},
		Body:   route.JSON[api.MissingRequest]("ids"), Answer: route.JSON[api.MissingReply](),
	}, {
		Pattern: "POST /v1/objects/image", Right: access.Deploy, Handler: handle(n.postImage),
		ID: "findImage", Summary: "Check which parts of a container image the cluster has",
		Params: route.Params{uploadHeader},
		Body:   route.JSON[api.ImageRequest]("service", "platform"), Answer: route.JSON[api.ImageReply](),
	}, {
		Pattern: "PUT /v1/objects", Right: access.Deploy, OfNoSystem: true, Handler: handle(n.putObjects),
		ID: "uploadObjects", Summary: "Upload objects",
		Details: "The format is in snapshotstore/doc.go.",
		Params:  route.Params{uploadHeader},
		Body:    route.Raw("objects in the package store's frame format", "application/octet-stream"), Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/objects/done", Right: access.Deploy, OfNoSystem: true, Handler: handle(n.postUploadDone),
		ID: "endUpload", Summary: "Allow `gc` to delete uploads that were not deployed",
		Params: route.Params{uploadHeader},
		Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/previews/plan", Right: access.Deploy, Handler: handle(asked(n.planCopy)),
		ID: "planPreview", Summary: "Tell what a copy would get of its source's data",
		Body: route.JSON[api.CopyPlanRequest]("copy_of"), Answer: route.JSON[api.CopyPlan](),
	}, {
		Pattern: "POST /v1/previews", Right: access.Deploy, Handler: n.postFillCopy,
		ID: "fillPreview", Summary: "Copy and anonymise the data of a system for a copy",
		Details: "Then deploy the copy with the `imports` of the last line.",
		Body:    route.JSON[api.FillRequest]("copy_of"), Answer: route.Stream[api.FillEvent](),
	}, {
		Pattern: "POST /v1/builds", Right: access.Deploy, Handler: n.postBuild,
		ID: "build", Summary: "Build a package",
		Params: route.Params{uploadHeader},
		Body:   route.JSON[api.BuildRequest]("source", "command"), Answer: route.Stream[api.BuildEvent](),
	}, {
		Pattern: "GET /v1/transfers", Right: access.Look, Handler: handle(n.getTransfers),
		ID: "listTransfers", Summary: "List the packages and snapshots that are being copied to nodes",
		Params: route.Params{systemParam},
		Answer: route.JSON[[]api.Transfer](),
	}}
}

func (n *Server) snapshotRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/snapshots", Right: access.Look, Handler: n.withStaleHeader(n.getSnapshots),
		ID: "listSnapshots", Summary: "List snapshots",
		Params: route.Params{systemParam, route.Query[string]("service", "Return only entries for this service."), consistentParam, staleHeader},
		Answer: route.JSON[[]api.Snapshot](),
	}, {
		Pattern: "GET /v1/copies", Right: access.Look, Handler: n.withStaleHeader(n.getCopies),
		ID: "listCopies", Summary: "List all copies of services' data",
		Params: route.Params{systemParam, route.Query[string]("service", "Return only entries for this service."), consistentParam, staleHeader},
		Answer: route.JSON[[]api.DataCopy](),
	}, {
		Pattern: "POST /v1/snapshots/salvage", Right: access.Deploy, Handler: handle(asked(n.cfg.Restorer.Salvage)),
		ID: "salvage", Summary: "List or recover the files that were lost in a failover",
		Body: route.JSON[api.SalvageRequest]("service"), Answer: route.JSON[api.Salvage](),
	}, {
		Pattern: "POST /v1/restore/empty", Right: access.Operate, Handler: handle(asked(n.cfg.Restorer.StartEmpty)),
		ID: "startEmpty", Summary: "Start a service with empty data after its data was lost",
		Body: route.JSON[api.StartEmptyRequest]("service"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/snapshots/plan", Right: access.See, Handler: handle(asked(n.cfg.Restorer.PreviewSnapshot)),
		ID: "planSnapshot", Summary: "Show what a snapshot would do",
		Body: route.JSON[api.SnapshotRequest]("service"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/snapshots", Right: access.Deploy, Handler: handle(asked(n.cfg.Snapshots.Take)),
		ID: "takeSnapshot", Summary: "Take a snapshot",
		Body: route.JSON[api.SnapshotRequest]("service"), Answer: route.JSON[api.SnapshotTaken](),
	}, {
		Pattern: "POST /v1/restore/plan", Right: access.See, Handler: handle(asked(n.cfg.Restorer.PreviewRestore)),
		ID: "planRestore", Summary: "Show what a restore would do",
		Body: route.JSON[api.RestoreRequest]("service"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/restore/whole/plan", Right: access.See, Handler: handle(asked(n.cfg.Restorer.PlanWholeRestore)),
		ID: "planWholeRestore", Summary: "Select, group and order the restores of a system or an application",
		Body: route.JSON[api.WholeRestoreRequest](), Answer: route.JSON[[]api.RestoreRequest](),
	}, {
		Pattern: "POST /v1/restore/whole/copy", Right: access.Deploy, Handler: handle(asked(n.postWholeCopy)),
		ID: "copyForRestore", Summary: "Copy snapshots from another system or a backup, and plan their restore",
		Body: route.JSON[api.WholeCopyRequest](), Answer: route.JSON[api.WholeCopy](),
	}, {
		Pattern: "POST /v1/restore", Right: access.Deploy, Handler: handle(asked(n.cfg.Restorer.Restore)),
		ID: "restore", Summary: "Restore a snapshot",
		Body: route.JSON[api.RestoreRequest]("service"), Answer: route.JSON[api.Restored](),
	}, {
		Pattern: "POST /v1/restore/path", Right: access.Deploy, Handler: handle(asked(n.postRestorePath)),
		ID: "restorePath", Summary: "Restore one file or directory, while its service keeps running",
		Body: route.JSON[api.RestorePathRequest]("service", "path"), Answer: route.JSON[api.RestoredPath](),
	}, {
		Pattern: "POST /v1/promote/plan", Right: access.See, Handler: handle(asked(n.cfg.Restorer.PreviewPromotion)),
		ID: "planPromote", Summary: "Show what promoting a replica would do",
		Body: route.JSON[api.PromoteRequest]("service"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/promote", Right: access.Deploy, Handler: handle(asked(n.cfg.Restorer.Promote)),
		ID: "promote", Summary: "Promote a replica of a PostgreSQL server or mirrored disk",
		Body: route.JSON[api.PromoteRequest]("service"), Answer: route.JSON[api.Promoted](),
	}, {
		Pattern: "GET /v1/snapshots/diff", Right: access.Deploy, Handler: handle(n.getDiff),
		ID: "diffSnapshots", Summary: "Compare two snapshots",
		Params: route.Params{systemParam, serviceParam, snapshotParam("from"), snapshotParam("to"), consistentParam},
		Answer: route.JSON[api.SnapshotDiff](),
	}, {
		Pattern: "GET /v1/snapshots/archive", Right: access.Deploy, Handler: n.getArchive,
		ID: "exportSnapshot", Summary: "Download a snapshot",
		Params: route.Params{systemParam, serviceParam, snapshotParam("generation"), route.Query[string]("path", "Only this file or directory."), consistentParam},
		Answer: tarArchive,
	}, {
		Pattern: "PUT /v1/snapshots/archive", Right: access.Deploy, Handler: handle(n.putArchive),
		ID: "importSnapshot", Summary: "Upload a snapshot",
		Details: "For a database on a server, the body may also be the output of pg_dump or mysqldump, optionally compressed with gzip.",
		Params:  route.Params{systemParam, serviceParam, consistentParam},
		Body:    tarArchive, Answer: route.JSON[api.SnapshotTaken](),
	}, {
		Pattern: "GET /v1/volumes", Right: access.Look, Handler: handle(n.getVolumes),
		ID: "listVolumes", Summary: "List the shared volumes that have data",
		Params: route.Params{systemParam, consistentParam},
		Answer: route.JSON[api.Volumes](),
	}, {
		Pattern: "POST /v1/signal", Right: access.Deploy, Handler: handle(asked(n.postSignal)),
		ID: "signal", Summary: "Send a signal to the programs of some services",
		Body: route.JSON[api.SignalRequest]("services", "signal"), Answer: route.JSON[[]api.Signalled](),
	}, {
		Pattern: "POST /v1/mounts", Right: access.Deploy, Handler: handle(asked(n.postMount)),
		ID: "inspectMount", Summary: "Describe what the cluster has of a Compose project's mounted file or directory",
		Body: route.JSON[api.MountRequest]("service"), Answer: route.JSON[api.Mount](),
	}, {
		Pattern: "POST /v1/volumes/import", Right: access.Deploy, Handler: handle(asked(n.imports.postImport)),
		ID: "beginImport", Summary: "Begin or resume an import for a volume",
		Body: route.JSON[api.ImportRequest]("service", "source"), Answer: route.JSON[api.Import](),
	}, {
		Pattern: "PUT /v1/volumes/import", Right: access.Deploy, Handler: handle(n.imports.putImport),
		ID: "sendImport", Summary: "Upload the remaining data of an import",
		Params: route.Params{systemParam, serviceParam, route.Query[string]("source", "The same value as in `beginImport`."), route.Query[bool]("server", "The same value as in `beginImport`."),
			route.Query[uint64]("offset", "The position in the archive at which the request body starts.")},
		Body: route.Raw("a tar archive, compressed with zstd", "application/zstd"), Answer: route.JSON[api.Import](),
	}, {
		Pattern: "POST /v1/volumes/host-paths", Right: access.Deploy, Handler: handle(asked(n.findHostPaths)),
		ID: "findHostPaths", Summary: "Find the nodes that have files at host paths which are to become volumes",
		Body: route.JSON[api.HostPathsRequest]("paths"), Answer: route.JSON[[]api.HostPathData](),
	}, {
		Pattern: "POST /v1/volumes/import/pull", Right: access.Deploy, Handler: handle(asked(n.pullImport)),
		ID: "pullImport", Summary: "Fetch the remaining data of an import from a host path of a node",
		Body: route.JSON[api.PullImportRequest]("service", "source", "node", "path"), Answer: route.JSON[api.Import](),
	}, {
		Pattern: "POST /v1/snapshots/copy/plan", Right: access.Deploy, Handler: handle(asked(n.cfg.Restorer.PreviewCopySnapshot)),
		ID: "planCopySnapshot", Summary: "Show the warnings for a restore of data from another system",
		Details: "This request does not check that the snapshot exists.",
		Body:    route.JSON[api.CopySnapshotRequest]("service"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/snapshots/copy", Right: access.Deploy, Handler: handle(asked(n.postCopySnapshot)),
		ID: "copySnapshot", Summary: "Copy a snapshot from another system or a backup",
		Details: "The caller needs the required role in both systems.",
		Body:    route.JSON[api.CopySnapshotRequest]("service"), Answer: route.JSON[api.Snapshot](),
	}, {
		Pattern: "POST /v1/gc", Right: access.Deploy, Handler: handle(asked(n.collectGarbage)),
		ID: "collectGarbage", Summary: "Delete unused service data, snapshots and packages",
		Body: route.JSON[api.GCRequest](), Answer: route.JSON[api.GC](),
	}, {
		Pattern: "POST /v1/check", Right: access.Operate, Handler: handle(asked(n.postCheck)),
		ID: "checkStores", Summary: "Check and repair the snapshot and package stores of all nodes",
		Body: route.JSON[api.CheckRequest](), Answer: route.JSON[[]api.NodeCheck](),
	}}
}

func (n *Server) backupRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/backups", Right: access.See, OfNoSystem: true, Handler: handle(n.getBackups),
		ID: "listBackups", Summary: "List backups",
		Params: route.Params{route.Query[string]("remote", "Only the backups on this remote.")},
		Answer: route.JSON[[]api.Backup](),
	}, {
		Pattern: "GET /v1/timeline", Right: access.See, OfNoSystem: true, Handler: n.withStaleHeader(n.getTimeline),
		ID: "listTimeline", Summary: "List snapshots, backups and restore drills, newest first",
		Details: "No backup remote is contacted. Backups cover the whole cluster, so the filters never exclude them.",
		Params:  route.Params{onlySystemParam, onlyServiceParam, route.Query[uint]("tail", "The number of most recent entries to return. Default: 1000."), staleHeader},
		Answer:  route.JSON[[]api.TimelineEntry](),
	}, {
		Pattern: "GET /v1/backup/status", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getBackupStatus),
		ID: "listBackupStatus", Summary: "Show the age of each service's snapshots and backups",
		Params: route.Params{onlySystemParam, staleHeader},
		Answer: route.JSON[[]api.BackupStatus](),
	}, {
		Pattern: "GET /v1/backup/progress", Right: access.Look, OfNoSystem: true, Handler: handle(n.getBackupProgress),
		ID: "listBackupProgress", Summary: "Show the running backups",
		Answer: route.JSON[[]api.BackupProgress](),
	}, {
		Pattern: "GET /v1/backup/remotes", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getBackupRemotes),
		ID: "listRemotes", Summary: "List remotes",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Remote](),
	}, {
		Pattern: "POST /v1/backup/remotes", Right: access.Operate, OfNoSystem: true, Handler: n.changeBackupRemote(callAddRemote, n.cfg.Backups.Add),
		ID: "addRemote", Summary: "Add a remote",
		Body: route.JSON[api.RemoteRequest]("name"), Answer: route.JSON[api.RemoteChanged](),
	}, {
		Pattern: "POST /v1/backup/remotes/set", Right: access.Operate, Handler: n.changeBackupRemote(callSetRemote, n.cfg.Backups.Set),
		ID: "changeRemote", Summary: "Change a remote",
		Body: route.JSON[api.RemoteRequest]("name"), Answer: route.JSON[api.RemoteChanged](),
	}, {
		Pattern: "DELETE /v1/backup/remotes/{name}", Right: access.Operate, Handler: handle(n.deleteBackupRemote),
		ID: "removeRemote", Summary: "Remove a remote",
		Params: route.Params{route.Path("name", "The remote."), route.Query[bool]("drop_snapshots", "Discard the snapshots that exist only on this remote."),
			route.Query[string]("seal", "The `seal` of a plan. Only the snapshots listed in that plan are discarded.")},
		Answer: route.JSON[api.Remote](),
	}, {
		Pattern: "POST /v1/backup/run", Right: access.Operate, Handler: n.postBackupTask(state.TaskBackup),
		ID: "runBackup", Summary: "Back up now",
		Details: "The response is sent when all remotes have finished. Its `ok` field reports success.",
		Body:    route.JSON[api.BackupRequest](), Answer: route.JSON[api.BackupReport](),
	}, {
		Pattern: "POST /v1/backup/prune", Right: access.Operate, Handler: n.postBackupTask(state.TaskPrune),
		ID: "pruneBackups", Summary: "Delete expired backups",
		Body: route.JSON[api.BackupRequest](), Answer: route.JSON[api.BackupReport](),
	}, {
		Pattern: "POST /v1/backup/plan", Right: access.Operate, Handler: handle(asked(n.planBackupRemoteChange)),
		ID: "planRemote", Summary: "Show what changing, removing or pruning a backup remote would discard",
		Body: route.JSON[api.RemotePlanRequest](), Answer: route.JSON[api.RemotePlan](),
	}, {
		Pattern: "POST /v1/backup/prune-planned", Right: access.Operate, Handler: handle(asked(n.pruneBackupsAsPlanned)),
		ID: "pruneAsPlanned", Summary: "Delete the backups that a prune plan lists",
		Body: route.JSON[api.PruneRequest]("name"), Answer: route.JSON[api.BackupOutcome](),
	}, {
		Pattern: "POST /v1/backup/check", Right: access.Operate, Handler: n.postBackupTask(state.TaskCheck),
		ID: "checkBackups", Summary: "Check the backups on remotes",
		Body: route.JSON[api.BackupRequest](), Answer: route.JSON[api.BackupReport](),
	}, {
		Pattern: "POST /v1/drills", Right: access.Deploy, Handler: n.postDrill,
		ID: "runDrill", Summary: "Restore a service from a backup, as a test",
		Body: route.JSON[api.DrillRequest]("service"), Answer: route.Stream[api.DrillEvent](),
	}, {
		Pattern: "POST /v1/drills/accept", Right: access.Deploy, Handler: handle(n.postAcceptShrink),
		ID: "acceptShrink", Summary: "Accept that a service has much less data than before",
		Body: route.JSON[api.DrillRequest]("service"), Answer: route.JSON[api.AcceptedShrink](),
	}}
}

func (n *Server) recoveryRoutes() []route.Route {
	return []route.Route{{
		Pattern: "POST /v1/recover", Right: access.Operate, Handler: handle(asked(n.cfg.Rebuild.Recover)),
		ID: "recoverQuorum", Summary: "Restore the quorum after voting nodes are permanently lost",
		Body: route.JSON[api.RecoverRequest](), Answer: route.JSON[api.Recovery](),
	}, {
		Pattern: "POST /v1/reconstruct", Right: access.Operate, Handler: handle(asked(n.cfg.Rebuild.Reconstruct)),
		ID: "reconstruct", Summary: "Rebuild the cluster from the nodes' journals",
		Body: route.JSON[api.ReconstructRequest](), Answer: route.JSON[api.Reconstruction](),
	}, {
		Pattern: "POST /v1/recover/site", Right: access.Operate, Handler: n.postRecoverSite,
		ID: "recoverSite", Summary: "Recover systems from another cluster's backup",
		Body: route.JSON[api.SiteRecoveryRequest]("url", "recovery_key"), Answer: route.Stream[api.RecoveryEvent](),
	}, {
		Pattern: "POST /v1/recovery-key", Right: access.Operate, Handler: handle(n.door.postRecoveryKey),
		ID: "replaceRecoveryKey", Summary: "Make a new recovery key",
		Details: "The old key stops working.",
		Answer:  route.JSON[api.RecoveryKey](),
	}, {
		Pattern: "POST /v1/recovery-key/confirm", Right: access.Operate, Handler: handle(asked(n.door.confirmRecoveryKey)),
		ID: "confirmRecoveryKey", Summary: "Confirm that the recovery key was saved",
		Body: route.JSON[api.ConfirmRecoveryRequest]("recovery_key"), Answer: route.JSON[api.RecoveryConfirmation](),
	}}
}

func (n *Server) secretRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/secrets", Right: access.See, Handler: n.withStaleHeader(n.door.getSecrets),
		ID: "listSecrets", Summary: "List secrets, without values",
		Params: route.Params{systemParam, staleHeader},
		Answer: route.JSON[[]api.Secret](),
	}, {
		Pattern: "POST /v1/secrets", Right: access.Deploy, Handler: handle(n.door.postSecret),
		ID: "setSecret", Summary: "Set a secret",
		Body: route.JSON[api.SecretRequest]("name"), Answer: route.JSON[api.SecretSet](),
	}, {
		Pattern: "POST /v1/secrets/import", Right: access.Deploy, Handler: handle(asked(n.door.importSecrets)),
		ID: "importSecrets", Summary: "Set several secrets in one step",
		Body: route.JSON[api.SecretsRequest]("values"), Answer: route.JSON[[]api.SecretSet](),
	}, {
		Pattern: "POST /v1/secrets/reveal", Right: access.Deploy, Handler: handle(n.door.postReveal),
		ID: "revealSecret", Summary: "Read the value of a secret",
		Body: route.JSON[api.SecretRequest]("name"), Answer: route.JSON[api.SecretValue](),
	}, {
		Pattern: "DELETE /v1/secrets/{name}", Right: access.Deploy, Handler: handle(n.door.deleteSecret),
		ID: "removeSecret", Summary: "Remove a secret",
		Params: route.Params{route.Path("name", "The secret."), systemParam},
		Answer: route.Empty(),
	}}
}

func (n *Server) certificateRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/certificates", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getCertificates),
		ID: "listCertificates", Summary: "List the certificates",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Certificate](),
	}, {
		Pattern: "POST /v1/certificates/renew", Right: access.Deploy, OfNoSystem: true, Handler: handle(asked(n.renewCertificate)),
		ID: "renewCertificate", Summary: "Request a new certificate now",
		Details: "The attempt has ended when the list no longer shows the host as `renewing`.",
		Body:    route.JSON[api.RenewRequest]("name"), Answer: route.JSON[api.Certificate](),
	}, {
		Pattern: "GET /v1/certificates/root", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getLocalRootCertificate),
		ID: "getLocalRoot", Summary: "Get the root certificate of the local CA",
		Params: route.Params{staleHeader},
		Answer: route.JSON[api.LocalRoot](),
	}, {
		Pattern: "GET /v1/certificates/settings", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getCertificateSettings),
		ID: "getCertificateSettings", Summary: "Show the CA and the DNS hooks",
		Params: route.Params{staleHeader},
		Answer: route.JSON[api.CertificateSettings](),
	}, {
		Pattern: "POST /v1/certificates/settings", Right: access.Operate, OfNoSystem: true, Handler: handle(asked(n.setCertificateSettings)),
		ID: "setCertificateSettings", Summary: "Change where certificates are ordered",
		Body: route.JSON[api.CertificateSettingsRequest](), Answer: route.JSON[api.CertificateSettings](),
	}, {
		Pattern: "POST /v1/certificates/hooks", Right: access.Operate, Handler: handle(asked(n.cfg.Certificates.SetHook)),
		ID: "setDNSHook", Summary: "Add or replace a DNS hook",
		Body: route.JSON[api.DNSHook]("name", "command"), Answer: route.JSON[api.CertificateSettings](),
	}, {
		Pattern: "DELETE /v1/certificates/hooks/{name}", Right: access.Operate, Handler: handle(n.deleteDNSHook),
		ID: "removeDNSHook", Summary: "Remove a DNS hook",
		Params: route.Params{route.Path("name", "The hook.")},
		Answer: route.JSON[api.CertificateSettings](),
	}}
}

func (n *Server) alertRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/alerts", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getAlerts),
		ID: "getAlerts", Summary: "Show alerts, receivers, silences and timing",
		Params: route.Params{staleHeader},
		Answer: route.JSON[api.Alerts](),
	}, {
		Pattern: "POST /v1/alerts/silences", Right: access.Deploy, Handler: handle(asked(n.addAlertSilence)),
		ID: "addSilence", Summary: "Silence alerts",
		Details: "A request without a system requires the admin role.",
		Body:    route.JSON[api.SilenceRequest]("for"), Answer: route.JSON[api.Silence](),
	}, {
		Pattern: "DELETE /v1/alerts/silences/{id}", Right: access.Deploy, Handler: handle(n.deleteAlertSilence),
		ID: "endSilence", Summary: "End a silence",
		Params: route.Params{route.Path("id", "The silence."), systemParam},
		Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/alerts/receivers", Right: access.Operate, Handler: handle(asked(n.addAlertReceiver)),
		ID: "addReceiver", Summary: "Add a receiver",
		Body: route.JSON[api.ReceiverRequest]("name", "kind", "endpoint"), Answer: route.JSON[api.ReceiverAdded](),
	}, {
		Pattern: "DELETE /v1/alerts/receivers/{name}", Right: access.Operate, Handler: handle(n.deleteAlertReceiver),
		ID: "removeReceiver", Summary: "Remove a receiver",
		Params: route.Params{receiverParam},
		Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/alerts/receivers/{name}/mute", Right: access.Operate, Handler: handle(n.muteAlertReceiver),
		ID: "muteReceiver", Summary: "Mute a receiver",
		Params: route.Params{receiverParam},
		Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/alerts/receivers/{name}/unmute", Right: access.Operate, Handler: handle(n.unmuteAlertReceiver),
		ID: "unmuteReceiver", Summary: "Unmute a receiver",
		Params: route.Params{receiverParam},
		Answer: route.Empty(),
	}, {
		Pattern: "POST /v1/alerts/test", Right: access.Operate, Handler: handle(asked(n.testAlerts)),
		ID: "testReceivers", Summary: "Send a test message",
		Body: route.JSON[api.AlertTestRequest](), Answer: route.JSON[[]api.AlertTest](),
	}, {
		Pattern: "POST /v1/alerts/timing", Right: access.Operate, Handler: handle(asked(n.cfg.Alerts.SetTiming)),
		ID: "setAlertTiming", Summary: "Set all timing settings for alerts",
		Body: route.JSON[api.AlertTiming](), Answer: route.JSON[api.AlertTiming](),
	}}
}

func (n *Server) metricsRoutes() []route.Route {
	const alsoForScrapers = "A token with the role `metrics` may also use this route."
	onlySystem := route.Query[string]("system", "Only this system. Default: all that the caller may see.")
	ofNode := route.Query[string]("node", "The node. Default: the node that receives the request.")
	return []route.Route{{
		Pattern: "GET /v1/usage", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getUsage),
		ID: "getUsage", Summary: "Show the current resource usage of nodes and instances",
		Params: route.Params{onlySystem, staleHeader},
		Answer: route.JSON[api.Usage](),
	}, {
		Pattern: "GET /v1/disks", Right: access.Operate, OfNoSystem: true, Handler: n.withStaleHeader(n.getDisks),
		ID: "getDisks", Summary: "Show what uses the space on each node's disk",
		Params: route.Params{route.Query[string]("node", "Only this node."), staleHeader},
		Answer: route.JSON[[]api.NodeDisk](),
	}, {
		Pattern: "GET /v1/usage/history", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getUsageHistory),
		ID: "getUsageHistory", Summary: "Show a service's or node's resource usage in the last hour",
		Params: route.Params{systemParam, route.Query[string]("service", "The service. Without a service, the usage of the machine in `node` is returned."),
			route.Query[string]("node", "Only this node."), staleHeader},
		Answer: route.JSON[api.UsageHistory](),
	}, {
		Pattern: "GET /v1/usage/report", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getUsageReport),
		ID: "getUsageReport", Summary: "Show resource usage, stalls and response times within the last week",
		Params: route.Params{route.Query[time.Time]("since", "Default: `last` before `until`."), route.Query[time.Time]("until", "Default: now."),
			route.Query[string]("last", "A duration, such as `24h`. Default: `1h`."),
			route.Query[uint]("periods", "Divide the time into about this many periods, at most 1500. Default: 60."), onlySystem,
			route.Query[string]("service", "Report on this service instead of the machines."), route.Query[string]("node", "Only this node."), staleHeader},
		Answer: route.JSON[api.UsageReport](),
	}, {
		Pattern: "GET /metrics", Right: access.Look, OfNoSystem: true, Handler: n.getMetrics,
		ID: "getMetrics", Summary: "Scrape a node", Details: alsoForScrapers,
		Params: route.Params{ofNode, route.Query[bool]("cluster", "Add the metrics of the cluster, which otherwise only the leader reports."),
			route.Query[string]("instance", "Scrape the service instance on that node that has this label in the service discovery response.")},
		Answer: route.Raw("Prometheus metrics", "text/plain"),
	}, {
		Pattern: "GET /v1/discovery/nodes", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getNodeTargets),
		ID: "discoverNodes", Summary: "List the nodes as targets for Prometheus", Details: alsoForScrapers,
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.TargetGroup](),
	}, {
		Pattern: "GET /v1/discovery/services", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getServiceScrapeTargets),
		ID: "discoverServices", Summary: "List the instances that serve metrics of their own", Details: alsoForScrapers,
		Params: route.Params{onlySystem, route.Query[bool]("agents", "List all instances, with the agents' HTTPS listeners as targets, instead of only the instances that have their own public address."), staleHeader},
		Answer: route.JSON[[]api.TargetGroup](),
	}, {
		Pattern: "GET /v1/profile", Right: access.Operate, Handler: n.getProfile,
		ID: "getProfile", Summary: "Take a profile of an agent",
		Params: route.Params{ofNode, route.Query[string]("kind", "`cpu` (default), `heap`, `allocs` or `goroutine`."),
			route.Query[uint]("seconds", "The duration of a `cpu` profile, in seconds: 1 to 300. Default: 10.")},
		Answer: route.Raw("a profile for pprof", "application/octet-stream"),
	}}
}

func (n *Server) clusterRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/version", Right: access.Look, OfNoSystem: true, Handler: handle(n.getVersion),
		ID: "getVersion", Summary: "Show the version of this node",
		Answer: route.JSON[api.Version](),
	}, {
		Pattern: "POST /v1/permissions/announce", Right: access.Look, OfNoSystem: true,
		Handler: handle(func(r *http.Request) (any, error) { return n.cfg.AnnouncePermissions(r.Context()), nil }),
		ID:      "announcePermissions", Summary: "Make this node tell the cluster what it allows services",
		Details: "No request changes what a node allows. `isonomia node allow` does that on the node, and then sends this request.",
		Answer:  route.JSON[api.Permissions](),
	}, {
		Pattern: "GET /v1/openapi.json", Right: access.Look, OfNoSystem: true, Handler: getOpenAPI,
		ID: "getOpenAPI", Summary: "Describe this API",
		Answer: route.JSON[map[string]any](),
	}, {
		Pattern: "GET /v1/cluster", Right: access.Look, OfNoSystem: true, Handler: handle(n.getCluster),
		ID: "getCluster", Summary: "Show the settings, and the timeouts of this node",
		Answer: route.JSON[api.Cluster](),
	}, {
		Pattern: "POST /v1/cluster", Right: access.Operate, OfNoSystem: true, Handler: handle(asked(n.configureCluster)),
		ID: "configureCluster", Summary: "Change the settings",
		Body: route.JSON[api.Settings](), Answer: route.JSON[api.Cluster](),
	}, {
		Pattern: "GET /v1/members", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getMembers),
		ID: "getMembers", Summary: "Show the nodes",
		Params: route.Params{staleHeader},
		Answer: route.JSON[api.Members](),
	}, {
		Pattern: "GET /v1/infrastructure", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getInfrastructure),
		ID: "listInventory", Summary: "List the nodes and attributes that a system's model can use",
		Params: route.Params{systemParam, staleHeader},
		Answer: route.JSON[[]api.InventoryNode](),
	}, {
		Pattern: "POST /v1/whatif", Right: access.Look, OfNoSystem: true, Handler: handle(asked(n.postWhatIf)),
		ID: "whatIf", Summary: "Show what would happen if nodes failed or were drained",
		Body: route.JSON[api.WhatIfRequest]("nodes"), Answer: route.JSON[[]api.Plan](),
	}, {
		Pattern: "POST /v1/drain/plan", Right: access.See, OfNoSystem: true, Handler: handle(asked(n.previewDrain)),
		ID: "planDrain", Summary: "Show what a drain would do",
		Body: route.JSON[api.DrainRequest]("node"), Answer: route.JSON[api.ActionPlan](),
	}, {
		Pattern: "POST /v1/drain", Right: access.Operate, Handler: handle(asked(n.cfg.Nodes.Drain)),
		ID: "drainNode", Summary: "Move all services off a node",
		Body: route.JSON[api.DrainRequest]("node"), Answer: route.JSON[api.Node](),
	}, {
		Pattern: "POST /v1/leave", Right: access.Operate, Handler: handle(asked(n.cfg.Nodes.Leave)),
		ID: "leaveCluster", Summary: "Remove a drained, empty node from the cluster",
		Body: route.JSON[api.DrainRequest]("node"), Answer: route.JSON[api.Node](),
	}, {
		Pattern: "POST /v1/remove", Right: access.Operate, Handler: handle(asked(n.cfg.Nodes.Remove)),
		ID: "removeNode", Summary: "Remove a node by force",
		Body: route.JSON[api.RemoveRequest]("node"), Answer: route.JSON[api.Removal](),
	}}
}

func (n *Server) accessRoutes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/entrance", Right: access.Look, OfNoSystem: true, Handler: handle(n.getEntrance),
		ID: "getEntrance", Summary: "Show the managers' addresses, and the caller's role",
		Answer: route.JSON[api.Entrance](),
	}, {
		Pattern: "GET /v1/api-tokens", Right: access.See, OfNoSystem: true, Handler: n.withStaleHeader(n.getAPITokens),
		ID: "listAPITokens", Summary: "List the API tokens that the caller may revoke",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.AccessToken](),
	}, {
		Pattern: "POST /v1/api-tokens", Right: access.See, OfNoSystem: true, Handler: handle(n.postAPIToken),
		ID: "createAPIToken", Summary: "Create an API token with at most the caller's rights",
		Body: route.JSON[api.AccessTokenRequest]("name"), Answer: route.JSON[api.AccessToken](),
	}, {
		Pattern: "DELETE /v1/api-tokens/{name}", Right: access.See, OfNoSystem: true, Handler: handle(n.deleteAPIToken),
		ID: "revokeAPIToken", Summary: "Revoke an API token, and all tokens created with it",
		Params: route.Params{route.Path("name", "The token's name.")},
		Answer: route.JSON[api.Revocation](),
	}, {
		Pattern: "GET /v1/ca", Right: access.See, OfNoSystem: true, Handler: handle(n.getCertificateAuthorities),
		ID: "getAuthorities", Summary: "Get the CAs of the HTTPS listeners",
		Answer: route.JSON[api.Authorities](),
	}, {
		Pattern: "GET /v1/people", Right: access.See, OfNoSystem: true, Handler: n.withStaleHeader(n.getPeople),
		ID: "listPeople", Summary: "List users and invitations",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Person](),
	}, {
		Pattern: "POST /v1/people", Right: access.Operate, OfNoSystem: true, Handler: handle(asked(n.postInvite)),
		ID: "invitePerson", Summary: "Invite a person",
		Body: route.JSON[api.Invitation]("name"), Answer: route.JSON[api.TokenCreated](),
	}, {
		Pattern: "DELETE /v1/people/{name}", Right: access.Operate, Handler: handle(n.deletePerson),
		ID: "revokePerson", Summary: "Revoke a user's access",
		Params: route.Params{route.Path("name", "The person.")},
		Answer: route.JSON[api.Revocation](),
	}, {
		Pattern: "GET /v1/tokens", Right: access.Look, OfNoSystem: true, Handler: n.withStaleHeader(n.getTokens),
		ID: "listJoinTokens", Summary: "List the tokens with which nodes join",
		Params: route.Params{staleHeader},
		Answer: route.JSON[[]api.Token](),
	}, {
		Pattern: "POST /v1/tokens", Right: access.Operate, OfNoSystem: true, Handler: handle(asked(n.postToken)),
		ID: "createJoinToken", Summary: "Make a token with which nodes join",
		Body: route.JSON[api.TokenRequest](), Answer: route.JSON[api.TokenCreated](),
	}, {
		// This is a separate route, because an earlier release would ignore a new field in POST /v1/tokens, and create a token without limits.
		Pattern: "POST /v1/tokens/dedicated", Right: access.Operate, OfNoSystem: true, Handler: handle(asked(n.postDedicatedToken)),
		ID: "createDedicatedJoinToken", Summary: "Make a token for workers that run and serve only some systems",
		Body: route.JSON[api.DedicatedTokenRequest](), Answer: route.JSON[api.TokenCreated](),
	}, {
		Pattern: "DELETE /v1/tokens/{id}", Right: access.Operate, Handler: handle(n.deleteToken),
		ID: "revokeJoinToken", Summary: "Revoke a token with which nodes join",
		Params: route.Params{route.Path("id", "The token.")},
		Answer: route.Empty(),
	}, {
		Pattern: "GET /v1/audit", Right: access.Operate, Handler: n.streams.merge(callAudit, n.streams.audit),
		ID: "streamAudit", Summary: "Read the audit log",
		Params: route.Params{onlySystemParam, onlyServiceParam, route.Query[string]("search", "Only the entries that contain all these words, in any case."),
			route.Query[string]("outcome", "Only the entries with these outcomes, separated by commas."), tailParam, followParam, unansweredHeader},
		Answer: route.Stream[api.Event](),
	}}
}
