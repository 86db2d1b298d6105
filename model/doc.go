// Package model is the pure core of Isonomia. It has only the deprecated names of release 1ccab31. Its sub-packages make decisions, and have no side effects.
//
//	model/config     what an operator wrote: files --Parse--> Model, with a diagnostic for each mistake
//	model/state      what all nodes agree on: State, the commands, and Apply, the only way from one State to the next
//	model/plan       Model + State --Compose--> Manifest --Diff--> Plan --Commands--> the log
//	model/reconcile  State --Next--> what one node should do now; State --Decide--> what the leader should propose now
//
// None of them reads a clock, does I/O, starts a goroutine or draws a random number. Every input is an argument, so the
// same arguments give the same result on every machine and in every test.
package model
