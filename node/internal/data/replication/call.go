package replication

import "github.com/isonomia-mesh/isonomia/node/internal/api/rpc"

// Call passes between the node of a primary and those of its replicas.
var Call = rpc.Call[Question, Answer]{Pattern: "POST /replication", From: rpc.Concerned}
