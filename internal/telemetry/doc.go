// Package telemetry groups the packages with which a node records its work: logs, traces, latencies
// and the stages of its clients.
package telemetry
