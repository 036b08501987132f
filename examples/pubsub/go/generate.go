// Package pubsub holds the command that writes the stubs in highwater/pubsub/v1. Building does not
// need it. To run it, in Highwater's checkout, install protoc and then the plugins:
//
//	go install tool
//	go generate
package pubsub

//go:generate protoc -I ../../../proto/protos --go_out=paths=source_relative:. --go-grpc_out=paths=source_relative:. highwater/pubsub/v1/pubsub.proto
