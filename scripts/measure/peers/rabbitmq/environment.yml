# The server, with the Erlang that it needs.
channels: [conda-forge]
dependencies:
  - rabbitmq-server=4.2.5
  - erlang=27.3.4
