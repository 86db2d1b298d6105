// Package client deploys to an Isonomia cluster from a Go program. The command line is built on it. It prints nothing,
// and works on Linux, macOS and Windows.
//
// [Connect] finds a node. [Client.Prepare] reads a Compose project or an HCL model, builds and sends its images and packages,
// and returns a [Change]. For an HCL model, [Load] and [Client.Upload] are separate steps to the same end.
// [Client.Plan] shows what a Change would do, and [Client.Apply] makes it and waits for the result. Other
// changes, such as a rollback or a restart, need no model. Single requests are methods of [Client.API].
//
// Cancelling a context ends only the waiting: the cluster completes a change that it has accepted. [api.CodeOf] returns
// the code of an error; [ModelError] and [ServiceError] have details.
//
// Structs may get more fields, so name the fields in literals.
package client
