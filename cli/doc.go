// Package cli is the command line. It reads the operator's arguments and model, calls the API of one node, and shows
// the answer. It makes no decisions about systems.
//
//	Main -> run -> a cobra command -> api.Client -> table, plan or lines on stdout
//	                               \-> *api.Error -> "isonomia: message" and a hint on stderr, or JSON on stdout
//
// Results go to stdout, and warnings, prompts and errors to stderr. Under --json, stdout carries only JSON. Exit codes:
// 0 done, 1 failed, 2 wrong usage, 3 no quorum or no node reachable, 4 rolled back.
package cli
