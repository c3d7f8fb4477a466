module sell

go 1.19

require quorate.example/quorate v0.0.0

replace quorate.example/quorate => ../../clients/go
