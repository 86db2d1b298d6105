// Package certs decides which TLS certificates the ingresses need, and the next step for each: check DNS, order, wait or delete.
// It hides the choice of the issuer, the renewal times and the back-off that respects the rate limits of a CA.
package certs
