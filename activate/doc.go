// Package activate defines modules. A module prepares, starts, stops and observes instances of one type.
//
// The package has the parts that all modules share. These are the instance in plain types, the interface, and the errors that
// tell an operator why an instance did not start. Modules are its sub-packages; keeper is the process that runs their programs. A
// module makes no decisions: its caller decides what to restart or roll back, when, and in which order.
package activate
