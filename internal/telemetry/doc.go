// Package telemetry groups the packages with which a node records its work: logs, traces and latencies.
package telemetry
