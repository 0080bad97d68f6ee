// Prints the ID of the cluster at the admin address in the first argument.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	adminv1 "roadstead/admin/v1"
)

func main() {
	connection, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	client := adminv1.NewAdministrationClient(connection)
	status, err := client.GetClusterStatus(context.Background(), &adminv1.GetClusterStatusRequest{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(status.ClusterId)
}
