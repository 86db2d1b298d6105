// Package client deploys to an Isonomia cluster from a Go program. The command line is built on it. It prints nothing,
// and works on Linux, macOS and Windows.
//
// [Connect] finds a node, and [Load] reads a model. [Client.Upload] sends and builds the model's packages, and returns a
// [Change]. [Client.Plan] shows what a Change would do, and [Client.Apply] makes it and waits for the result. Other
// changes, such as a rollback or a restart, need no model. Single requests are methods of [Client.API].
//
// Cancelling a context ends only the waiting: the cluster completes a change that it has accepted. [api.CodeOf] returns
// the code of an error; [ModelError] and [ServiceError] have details.
//
// Structs may get more fields, so name the fields in literals.
package client
