// Package activate defines modules. A module prepares, starts, stops and observes the instances of one type of service.
//
// This package has the parts that all modules share: Instance, the interfaces Module and Stateful, and the errors for
// operators. The modules are sub-packages. The sub-package keeper is the process that runs their programs.
//
// A module makes no decisions: its caller decides what to restart or roll back, when, and in which order.
package activate
