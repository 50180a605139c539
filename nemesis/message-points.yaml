doc: Lose requests and replies between services, and kill their senders, at one message point after another.
repeat-every: 3s
# Replies come first: a write whose request was lost has an unknown outcome, which can explain a later duplicate.
steps:
  - {at: 1s, for: 100ms, do: {fault: drop-reply, with: any, when: message-point}}
  - {at: 1500ms, for: 100ms, do: {fault: drop-reply, with: any, when: message-point}}
  - {at: 2s, for: 100ms, do: {fault: drop-request, with: any, when: message-point}}
  - {at: 2500ms, for: 100ms, do: {fault: drop-request, with: any, when: message-point}}
  - {at: 3s, for: 100ms, do: {fault: kill, when: message-point}}
