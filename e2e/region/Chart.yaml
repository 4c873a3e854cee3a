apiVersion: v2
name: region
description: One region of the `switchover` scenario, deployed as an application's chart would be
version: 1.0.0
