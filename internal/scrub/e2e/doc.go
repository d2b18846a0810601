// Package e2e tests and measures "urbdadm scrub" on real daemons. "make bench NATIVE=1 RUN=large/Scrub" runs the benchmarks.
package e2e
