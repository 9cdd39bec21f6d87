// Uses the generated client, which run.py writes beside this file.
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"time"

	// The generated file needs it, and `go mod tidy` does not see that file.
	_ "github.com/oapi-codegen/runtime"
)

const topic, group = "go-jobs", "go-workers"

type answer interface {
	StatusCode() int
	GetBody() []byte
}

func must[T answer](got T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	if got.StatusCode() != 200 {
		log.Fatalf("status %d: %s", got.StatusCode(), got.GetBody())
	}
	return got
}

func require(holds bool, what string) {
	if !holds {
		log.Fatal("wrong: ", what)
	}
}

func main() {
	ctx, body, now := context.Background(), []byte{0, 0xff, 'x'}, "0s"
	hourAgo := time.Now().Add(-time.Hour).UnixMilli()
	client, err := NewClientWithResponses(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	receive := func(attempt int64) LeasedMessage {
		jobs := must(client.ReceiveMessagesWithResponse(ctx, group, ReceiveMessagesRequest{Topic: topic})).JSON200.Messages
		require(len(jobs) == 1 && jobs[0].Attempt == attempt, "the attempt")
		require(bytes.Equal(*jobs[0].BodyBase64, body) && jobs[0].BornUnixMs > hourAgo, "the body and the time")
		return jobs[0]
	}

	sent := must(client.SendBodyWithBodyWithResponse(ctx, topic, nil, "application/octet-stream", bytes.NewReader(body))).JSON200
	job := receive(1)
	require(job.MessageId == sent.MessageId, "the id")
	extended := must(client.ExtendLeaseWithResponse(ctx, group, ExtendLeaseRequest{Topic: topic, Receipt: job.Receipt, Lease: "5m"})).JSON200
	must(client.GiveBackMessageWithResponse(ctx, group, GiveBackMessageRequest{Topic: topic, Receipt: extended.Receipt, Delay: &now}))
	done := AcknowledgeMessagesRequest{Topic: topic, Receipts: []string{receive(2).Receipt}}
	require(must(client.AcknowledgeMessagesWithResponse(ctx, group, done)).JSON200.Results[0].Acknowledged, "the acknowledgement")

	topics := *must(client.ListTopicsWithResponse(ctx, nil)).JSON200.Topics
	require(*topics[0].CreatedUnixMs > hourAgo, "the time of the topic")
	must(client.DigestReplicasWithResponse(ctx, nil))
}
