package proxy

import "testing"

func TestSlowClientsHoldFewLargeBuffers(t *testing.T) {
	var pool responseBuffers

	for range 2 { // the second time, all have been returned
		var held [][]byte
		sizes := map[int]int{}
		for range maxLargeBuffers + 10 {
			buffer := pool.Get()
			held = append(held, buffer)
			sizes[len(buffer)]++
		}

		if sizes[largeBufferSize] != maxLargeBuffers || sizes[pieceSize] != 10 {
			t.Errorf("buffers by size: %v", sizes)
		}
		for _, buffer := range held {
			pool.Put(buffer)
		}
	}
}
