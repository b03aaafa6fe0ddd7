//go:build !unix

package main

import "time"

func cpuTime() (used time.Duration, known bool) { return 0, false }
