network: {type: calico, holdTime: 9s, gracefulBoot: true}
